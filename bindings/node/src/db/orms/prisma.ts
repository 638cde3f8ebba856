// The adapter for Prisma.

import { MAX_TIMER_MILLIS } from "../../abort";
import { databaseError } from "../../errors";
import {
  type Adapter,
  type AdapterResult,
  type AdapterStatement,
  type Attachment,
  type Gate,
  hasMethods,
  openTransaction,
  sendThrough,
  withHooks,
  wrongDriver,
  wrongObject,
} from "../adapter";
import { noticeStatement, startWatching } from "../elsewhere";
import type { Dialect } from "../pool";
import { serverCode } from "../server-error";
import { sqlOf } from "../statement";
import { wrap } from "../wrap";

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
}

interface PrismaTransaction {
  $queryRawUnsafe(sql: string, ...params: string[]): Promise<object[]>;
  $executeRawUnsafe(sql: string, ...params: string[]): Promise<number>;
  _createPrismaPromise(run: (transaction: { id: string }) => Promise<string>): Promise<string>;
}

interface PrismaRequest {
  readonly action: string;
  readonly args: unknown;
  readonly transaction?: { readonly id: unknown };
}

const LEAST_VERSION = "6.19";
const DIALECTS = new Map<string, Dialect>([
  ["postgresql", "postgres"],
  ["mysql", "mysql"],
]);
/** `wait` and `maxIdle` replace Prisma's limits of 2 s for a connection and 5 s for a transaction. */
const NO_LIMITS = { maxWait: MAX_TIMER_MILLIS, timeout: MAX_TIMER_MILLIS };
const WRITING_ACTION = /^(?:create|update|upsert|delete)/;
const CANNOT_BE_PREPARED = "1295";

/** By the id of their transaction, which its nested transactions share. */
const gates = new Map<unknown, Gate>();

/** A request on a model has no SQL yet, so it gets a word that says whether it writes. */
function sqlOfRequest({ action, args }: PrismaRequest): string {
  if (action.endsWith("Raw")) {
    return sqlOf(Array.isArray(args) ? args[0] : args);
  }
  return WRITING_ACTION.test(action) ? "UPDATE" : "SELECT";
}

function watch(client: object): void {
  wrap(client, "_request", (args, proceed) => {
    const request = args[0] as PrismaRequest;
    const id = request.transaction?.id;
    const sql = sqlOfRequest(request);
    noticeStatement(client, id, sql);
    return gates.has(id) ? sendThrough(gates.get(id), sql, proceed) : proceed();
  });
}

async function attach(tx: unknown, gate: Gate): Promise<Attachment> {
  const id = await (tx as PrismaTransaction)._createPrismaPromise((transaction) => Promise.resolve(transaction.id));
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
 * Prisma hides its connections and its pool. If the connection dies, the next query fails, but `lease.signal` does not
 * abort. A call may wait 10 s for a full pool even if its `wait` is shorter.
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
  if (startWatching(core)) {
    watch(core);
  }
  return withHooks<Tx>(
    { dialect, orm: prisma, transaction: (work) => prisma.$transaction(work, NO_LIMITS), execute },
    { core, attach },
  );
}
