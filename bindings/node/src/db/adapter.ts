// What `db` needs from an ORM.

import { databaseError } from "../errors";
import { describe } from "../input";
import type { Dialect, Wire } from "./pool";
import type { Patches } from "./wrap";

/** One of Leasehold's own statements. */
export interface AdapterStatement {
  /** Its placeholders are `$1` on PostgreSQL, and `?` on MySQL. */
  readonly sql: string;
  readonly params: string[];
  readonly returnsRows: boolean;
}

/** The rows of a statement that returns rows, as arrays or objects. For any other, the number of rows that it has changed. */
export type AdapterResult = readonly object[] | number;

/**
 * Lets an ORM be `db`. The work gets the ORM's own transaction, `Tx`.
 *
 * Leasehold cannot see the work's queries through an adapter of your own, and so does not notice one on another
 * connection, after the work, or beside a nested call. To keep those checks, copy one of the package's adapters and
 * replace only its transaction: `{ ...fromKnex(knex), transaction }`.
 */
export interface Adapter<Tx> {
  readonly dialect: Dialect;
  /** The ORM's object. Adapters that have the same one use the same connections. */
  readonly orm: object;
  /**
   * Calls `work` once, in a new transaction. Commits if that resolves, and otherwise rolls back and rejects with its error.
   * The application's work runs in the asynchronous context of that call, so an ambient transaction reaches it. The
   * `transaction` of a call inside that work does not find it, and so begins its own.
   */
  transaction(work: (tx: Tx) => Promise<void>): PromiseLike<unknown>;
  /** Runs a statement in the transaction. It rejects with the driver's error, or with one that has that as its `cause`. */
  execute(tx: Tx, statement: AdapterStatement): PromiseLike<AdapterResult>;
}

/**
 * Sees the statements that are sent in one transaction of an ORM.
 * @internal
 */
export interface Gate {
  /** Throws if the caller must not send this statement. Returns the function to call when the statement has settled. */
  admit(sql: string): () => void;
  /** Delays the commit for something that may send statements, until the function that it returns is called. */
  addPending(): () => void;
  /** How many statements have been admitted. */
  readonly statementCount: number;
  /** `isLast` is whether no statement has been admitted since the one that has failed. */
  noticeFailure(error: unknown, isLast: boolean): void;
  /** Makes the work fail with this error, even if it catches that. */
  spoil(error: unknown): void;
}

/**
 * What one of the package's own adapters knows of an open transaction.
 * @internal
 */
export interface Attachment {
  /** Tells its statements from those on the ORM's other connections. */
  readonly sender: unknown;
  /** The driver's connection, if the ORM shows it. */
  readonly wire?: Wire;
  /** Is called just before the ORM ends the transaction. If it throws, the ORM rolls back. */
  prepareEnd?(): void;
  detach?(): void;
}

/** @internal */
export interface Hooks<Tx> {
  /** What all objects of the ORM that use the same connections have in common. */
  readonly core: object;
  readonly patches?: Patches;
  /** The schema that the ORM adds to the names of tables. */
  readonly schema?: string | undefined;
  /** Passes the statements of a new transaction through `gate`. */
  attach(tx: Tx, gate: Gate): Attachment | Promise<Attachment>;
  hasQueue?(): boolean;
}

/**
 * The hooks, and the `transaction` of the package's adapter, which a copy may have replaced.
 * @internal
 */
export type AttachedHooks<Tx> = Hooks<Tx> & Pick<Adapter<Tx>, "transaction">;

/** @internal */
export const HOOKS = Symbol("leasehold.hooks");

/**
 * A copy, as in `{ ...adapter, transaction }`, keeps the hooks.
 * @internal
 */
export function withHooks<Tx>(adapter: Adapter<Tx>, hooks: Hooks<Tx>): Adapter<Tx> {
  return Object.assign(adapter, { [HOOKS]: { ...hooks, transaction: Reflect.get(adapter, "transaction") } });
}

/** @internal */
export function hasMethods(value: unknown, ...names: string[]): boolean {
  return names.every((name) => typeof Reflect.get(Object(value) as object, name) === "function");
}

/**
 * Sends a statement, unless the gate refuses it.
 * @internal
 */
export async function sendThrough(gate: Gate | undefined, sql: string, send: () => unknown): Promise<unknown> {
  const settle = gate?.admit(sql);
  const position = gate?.statementCount;
  try {
    return await send();
  } catch (error) {
    gate?.noticeFailure(error, gate.statementCount === position);
    throw error;
  } finally {
    settle?.();
  }
}

/**
 * Runs something that may send statements later. The work's commit waits for it.
 * @internal
 */
export async function keepPending(gate: Gate, run: () => unknown): Promise<unknown> {
  const settle = gate.addPending();
  try {
    return await run();
  } finally {
    settle();
  }
}

/**
 * Runs a statement on the driver's connection, where no plugin of the ORM changes its result.
 * @internal
 */
export async function executeOn(wire: Wire, { sql, params, returnsRows }: AdapterStatement): Promise<AdapterResult> {
  const { rows, changed } = await wire.execute(sql, params);
  return returnsRows ? rows : changed;
}

/** @internal */
export function wrongObject(adapter: string, wanted: string, value: unknown): Error {
  return databaseError(`${adapter}() needs ${wanted}, not ${describe(value)}`, "pass that object, or upgrade the ORM");
}

/** @internal */
export function wrongDriver(adapter: string, supported: string): Error {
  return databaseError(`${adapter}() works only with ${supported}`, "give the ORM one of these");
}

/** @internal */
export function openTransaction(adapter: string): Error {
  return databaseError(
    `${adapter}() was given an open transaction, whose commit Leasehold cannot see`,
    "pass the ORM itself, and move the transaction's queries into the work; inside other work, write db: tx",
  );
}
