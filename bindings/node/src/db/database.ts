// The option `db`: its types, its checks, and the tables that it needs.

import { databaseError } from "../errors";
import * as input from "../input";
import type { Duration } from "../input";
import { Request } from "../message";
import type { CallSite } from "../mistakes";
import { invoke, NO_HANDLE } from "../native";
import type { Adapter } from "./adapter";
import { scopeOf } from "./lend";
import type { Dialect, Pool } from "./pool";
import { recognize } from "./recognize";
import type { Scope } from "./scope";

/** A pool of `pg` or `mysql2`. The package depends on neither, so it knows them by their shape. */
export type Database =
  | { readonly totalCount: number; connect(): Promise<unknown> }
  | { readonly pool: object; getConnection(): Promise<unknown> }
  | { promise(): { readonly pool: object; getConnection(): Promise<unknown> } };

/**
 * The connection that a pool lends to the work. For both kinds of `mysql2` pool, it has the promise API. Leasehold
 * commits and releases it, and it refuses queries once the work has settled. If it dies, the lease's `signal` aborts.
 *
 * A `BEGIN`, `COMMIT` or `ROLLBACK` on it acts on a savepoint. These cannot be a savepoint, and fail the work:
 * - a `BEGIN` with options, such as an isolation level, which you can set on the pool instead;
 * - a `COMMIT` or `ROLLBACK` without a `BEGIN`, or in one string with other statements;
 * - a `ROLLBACK` after two transactions were open on the connection at the same time;
 * - a transaction that is still open when the work returns.
 */
export type TransactionOf<D extends Database> = D extends { promise(): { getConnection(): Promise<infer C> } }
  ? C
  : D extends { getConnection(): Promise<infer C> }
    ? C
    : D extends { connect(): Promise<infer C>; connect(callback: never): unknown }
      ? C
      : never;

export interface DatabaseOptions<D extends Database = Database> {
  /**
   * Runs the work in a transaction on a connection of this pool, and commits Leasehold's record together with it.
   *
   * A call or job that is already done needs a connection too, to read its row. A `wait` also limits the wait
   * for a full pool, after which the call rejects with a `ConfigError`. A `wait` of 0 allows 10 s for that.
   */
  db: D;
  /** The server ends the transaction if it is idle for this long. The default is the TTL, and at least a minute. */
  maxIdle?: Duration | undefined;
}

export interface AdapterOptions<Tx> extends Pick<DatabaseOptions, "maxIdle"> {
  /**
   * Runs the work in a transaction of this ORM, and commits Leasehold's record together with it.
   *
   * A time limit of the ORM's pool, such as Knex's `acquireConnectionTimeout`, still applies.
   *
   * On MySQL, `maxIdle` ends one statement before the commit, because the ORM gives its connection back with that. A
   * process that freezes just then blocks its key or lock until it continues, or until the server's own `wait_timeout`.
   */
  db: Adapter<Tx>;
}

export interface JoinOptions<Tx extends object = object> {
  /** The `tx` of other work. This work runs under a savepoint there, and commits exactly when that does. */
  db: Tx;
}

export interface WithoutDb {
  /**
   * `false` says that the work is unrelated to any transaction around it, as a request to a payment gateway is. Inside
   * work with `db`, such a call or job is allowed, and stays done after a rollback. Such a lock ends with its own work.
   */
  db?: false | undefined;
}

/** Work in a transaction, which commits if the work returns, and rolls back if it throws. */
export type DatabaseWork<L, Tx, T> = (lease: L, tx: Tx) => T | PromiseLike<T>;

/**
 * Where the work's transaction runs.
 * @internal
 */
export interface Target {
  readonly pool: Pool;
  /** The work whose `tx` was given instead of a pool. */
  readonly owner: Scope | undefined;
  readonly maxIdle: number | undefined;
}

/**
 * One call's use of its target.
 * @internal
 */
export interface Use extends Target {
  readonly site: CallSite;
  /** The call's own wait, which also limits its waits for a connection and for its row. */
  readonly wait: number | undefined;
}

type Source = Omit<Target, "maxIdle">;

function source(value: unknown, label: string): Source | false {
  if (value === false) {
    return false;
  }
  const owner = scopeOf(value);
  return { pool: owner?.outer.pool ?? recognize(value, label), owner };
}

/** @internal */
export const DATABASE_OPTIONS = { db: source, maxIdle: input.duration };

/** @internal */
export function targetOf(db: Source | false | undefined, maxIdle: number | undefined): Target | undefined {
  if (!db) {
    if (maxIdle !== undefined) {
      throw databaseError("maxIdle limits the transaction of db, which is not set", "add db: pool, or remove maxIdle");
    }
    return undefined;
  }
  if (db.owner && maxIdle !== undefined) {
    throw databaseError("maxIdle cannot change the open transaction of tx", "set it on the outermost work");
  }
  return { ...db, maxIdle };
}

/**
 * Returns the parser of `db` for a method whose lock is shared.
 * @internal
 */
export function onlyWithoutDb(method: string): input.Parser<false> {
  return (value) => {
    if (value !== false) {
      throw databaseError(`db needs an exclusive lock, and ${method}() is shared`, "use lock(), or remove db");
    }
    return value;
  };
}

function tableSql(dialect: unknown, table: string): string {
  if (dialect !== "postgres" && dialect !== "mysql") {
    throw new TypeError('the dialect must be "postgres" or "mysql", which also covers MariaDB');
  }
  return invoke("databaseSql", NO_HANDLE, new Request().text(dialect.toUpperCase()).text(table)).text();
}

/** Returns the SQL that creates `leasehold_done`, for a migration. Idempotent calls and jobs with `db` need it. */
export function doneTable(dialect: Dialect): string {
  return tableSql(dialect, "done_table");
}

/** Returns the SQL that creates `leasehold_fence`, for a migration. Locks and jobs with `db` need it. */
export function fenceTable(dialect: Dialect): string {
  return tableSql(dialect, "fence_table");
}
