// The adapter for Prisma.

import { MAX_TIMER_MILLIS } from "../../abort";
import { databaseError } from "../../errors";
import { refuse } from "../../mistakes";
import {
  type Adapter,
  type AdapterResult,
  type AdapterStatement,
  type Attachment,
  type Gate,
  hasMethods,
  keepPending,
  openTransaction,
  sendThrough,
  withHooks,
  wrongDriver,
  wrongObject,
} from "../adapter";
import { noticeStatement, startWatching } from "../elsewhere";
import type { Dialect } from "../pool";
import { serverCode } from "../server-error";
import { effectsOf, sqlOf } from "../statement";
import { Patches } from "../wrap";

/** A `PrismaClient`, with or without extensions. */
export interface PrismaLike<Tx> {
  $transaction(work: (tx: Tx) => Promise<void>, options?: { maxWait?: number; timeout?: number }): Promise<unknown>;
  $connect(): unknown;
}

/** Prisma has no public way to tell its database, or to see the requests of a client that exists already. */
interface Internals {
  readonly _activeProvider: string;
  readonly _clientVersion: string;
  /** The client without its extensions. */
  readonly _originalClient: object;
  readonly _engineConfig?: { readonly adapter?: { readonly options?: { readonly schema?: string } } };
}

interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...params: string[]): Promise<object[]>;
  $executeRawUnsafe(sql: string, ...params: string[]): Promise<number>;
  _createPrismaPromise(run: (transaction?: { id: string }) => Promise<void>): PromiseLike<void>;
}

/** Has the id of the transaction whose client has made a request. Prisma's copies of the request keep it. */
const MADE_IN = Symbol("leasehold.madeIn");

interface PrismaRequest {
  readonly [MADE_IN]?: unknown;
  readonly action: string;
  readonly model?: string;
  readonly args: unknown;
  readonly transaction?: { readonly kind: string; readonly id: unknown };
}

const LEAST_VERSION = "6.19";
const DIALECTS = new Map<string, Dialect>([
  ["postgresql", "postgres"],
  ["mysql", "mysql"],
]);
/** `wait` and `maxIdle` replace Prisma's limits of 2 s for a connection and 5 s for a transaction. */
const NO_LIMITS = { maxWait: MAX_TIMER_MILLIS, timeout: MAX_TIMER_MILLIS };
const WRITING_ACTION = /^(?:create|update|upsert|delete)/;
const ESCAPE = "Prisma runs the queries of $transaction([...]) on another connection, also in an extension";
const CANNOT_BE_PREPARED = "1295";

/** By the id of their transaction, which its nested transactions share. */
const gates = new Map<unknown, Gate>();

/** A request on a model has no SQL yet, so it gets a statement that says whether it writes. */
function sqlOfRequest({ action, args, model = "" }: PrismaRequest, dialect: Dialect): string {
  if (action.endsWith("Raw")) {
    return sqlOf(Array.isArray(args) ? args[0] : args);
  }
  const table = dialect === "postgres" ? `"${model}"` : `\`${model}\``;
  return WRITING_ACTION.test(action) ? `UPDATE ${table}` : `SELECT * FROM ${table}`;
}

/** Returns the id of the interactive transaction that a client belongs to. */
function transactionOf(client: unknown): string | undefined {
  let id: string | undefined;
  const note = (transaction?: { id: string }): Promise<void> => {
    id = transaction?.id;
    return Promise.resolve();
  };
  // `then` calls the function at once.
  void (client as PrismaTransaction)._createPrismaPromise(note).then();
  return id;
}

/** `gate` is that of the transaction in which the request was made, unless that has ended. */
function refuseEscape(gate: Gate | undefined): never {
  const details = { cause: ESCAPE, advice: "send and await each query on tx itself" };
  try {
    return refuse({ mistake: "escaped-statement", details });
  } catch (error) {
    gate?.spoil(error);
    throw error;
  }
}

/** Prisma runs a request's extensions between these two methods, and they may move it to another transaction. */
function watch(patches: Patches, client: object, dialect: Dialect): void {
  patches.wrap(client, "_request", ([given, ...others], proceed, caller) => {
    const request = given as PrismaRequest;
    const isBatch = request.transaction?.kind === "batch";
    const id = isBatch ? transactionOf(caller) : request.transaction?.id;
    const gate = gates.get(id);
    if (gate === undefined) {
      return proceed();
    }
    const send = (): unknown => proceed([{ ...request, [MADE_IN]: id }, ...others]);
    // A request never settles if another of its batch fails to start.
    return isBatch ? send() : keepPending(gate, send);
  });
  patches.wrap(client, "_executeRequest", async (args, proceed) => {
    const request = args[0] as PrismaRequest;
    const id = request.transaction?.id;
    const sql = sqlOfRequest(request, dialect);
    const madeIn = request[MADE_IN] ?? id;
    if (madeIn !== id && effectsOf(sql, dialect).writes) {
      refuseEscape(gates.get(madeIn));
    }
    noticeStatement(client, id, sql);
    return await sendThrough(gates.get(id), sql, proceed);
  });
}

function attach(tx: unknown, gate: Gate): Attachment {
  const id = transactionOf(tx);
  if (id === undefined) {
    throw databaseError("the adapter's work was not given an interactive transaction of Prisma", "pass it that client");
  }
  gates.set(id, gate);
  return { sender: id, detach: () => gates.delete(id) };
}

async function execute(given: unknown, { sql, params, returnsRows }: AdapterStatement): Promise<AdapterResult> {
  const tx = given as PrismaTransaction;
  try {
    return await (returnsRows ? tx.$queryRawUnsafe(sql, ...params) : tx.$executeRawUnsafe(sql, ...params));
  } catch (error) {
    if (serverCode(error, "mysql") === CANNOT_BE_PREPARED) {
      const fix = "write new PrismaMariaDb(settings, { useTextProtocol: true })";
      throw databaseError(`MySQL cannot prepare the savepoints that db needs: ${fix}`, fix);
    }
    throw error;
  }
}

/**
 * Returns the `db` for a `PrismaClient`. The work gets the client of an interactive transaction. Prisma's `timeout` of
 * 5 s and `maxWait` of 2 s do not apply: `maxIdle` and `wait` take their place.
 *
 * Prisma hides its connections and its pool. If the connection dies, the next query fails, but `lease.signal` aborts
 * only as `maxIdle` runs out. A call may wait 10 s for a full pool even if its `wait` is shorter.
 *
 * Prisma 6's drivers have two faults that 7.10 does not: the pool does not replace a connection to PostgreSQL that dies
 * in a transaction, and MySQL's `NO_BACKSLASH_ESCAPES` breaks values with quotes.
 *
 * With `PrismaMariaDb`, a call fails by default once it has waited 10 s for a connection. If calls come in bursts,
 * raise `acquireTimeout` in that driver's settings.
 */
export function fromPrisma<Tx>(prisma: PrismaLike<Tx>): Adapter<Tx> {
  if (!hasMethods(prisma, "$queryRawUnsafe", "_request", "_createPrismaPromise")) {
    throw wrongObject("fromPrisma", `a PrismaClient of version ${LEAST_VERSION} to 7`, prisma);
  }
  if (!hasMethods(prisma, "$connect")) {
    throw openTransaction("fromPrisma");
  }
  const { _activeProvider: provider, _clientVersion: version, _originalClient: core } = prisma as unknown as Internals;
  if (version.localeCompare(LEAST_VERSION, "en", { numeric: true }) < 0) {
    throw databaseError(`fromPrisma() needs Prisma ${LEAST_VERSION} or later, not ${version}`, "upgrade Prisma");
  }
  const dialect = DIALECTS.get(provider);
  if (dialect === undefined) {
    throw wrongDriver("fromPrisma", "the providers postgresql and mysql");
  }
  const patches = Patches.of("Prisma", core);
  if (startWatching(core)) {
    watch(patches, core, dialect);
  }
  const schema = (prisma as unknown as Internals)._engineConfig?.adapter?.options?.schema;
  return withHooks<Tx>(
    { dialect, orm: prisma, transaction: (work) => prisma.$transaction(work, NO_LIMITS), execute },
    { core, schema, patches, attach },
  );
}
