// The interface that the pools of drivers and ORMs have in common.

import type { EventEmitter } from "node:events";

/** The kind of a database's SQL. MariaDB's is `"mysql"`. */
export type Dialect = "postgres" | "mysql";

/** @internal */
export interface Result {
  readonly rows: readonly (readonly (string | undefined)[])[];
  readonly changed: number;
}

/**
 * A connection of `pg` or `mysql2`.
 * @internal
 */
export interface Wire {
  /** The driver's own object. */
  readonly connection: EventEmitter & { query(sql: string): Promise<unknown> };
  /** The same, without mysql2's wrapper for promises. */
  readonly core: EventEmitter;
  execute(sql: string, params: string[]): Promise<Result>;
  close(): void;
}

/**
 * A connection that a pool has lent.
 * @internal
 */
export interface Borrowed {
  /** The driver's connection, or a stand-in for that of an ORM. It emits `error` or `end` if the connection is lost. */
  readonly connection: EventEmitter;
  /** Tells its statements from those on the pool's other connections. */
  readonly sender: unknown;
  /** Whether Leasehold sees each statement of the application in the transaction. */
  readonly showsAllStatements: boolean;
  execute(sql: string, params: string[], returnsRows: boolean): Promise<Result>;
  /** Returns the result as the driver gives it to the application. */
  query(sql: string): Promise<unknown>;
  release(): void | Promise<void>;
  destroy(): void;
}

/**
 * Rejects if a wait for a connection takes too long, or is aborted.
 * @internal
 */
export type WaitLimit = <T>(waiting: Promise<T>) => Promise<T>;

/** @internal */
export interface Pool {
  readonly dialect: Dialect;
  readonly placeholders: "$" | "?";
  /** The driver's own pool, which all of mysql2's wrappers for promises share. */
  readonly core: object;
  /** The schema that the ORM adds to the names of the application's tables, but not to those of Leasehold's. */
  readonly schema?: string | undefined;
  borrow(limit: WaitLimit): Promise<Borrowed>;
  /** Returns whether callers are waiting for a connection to be given back. */
  hasQueue(): boolean;
}
