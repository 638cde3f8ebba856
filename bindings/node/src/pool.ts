// Gives the pools of `pg` and `mysql2` one interface.

import type { EventEmitter } from "node:events";

import { watchPool } from "./elsewhere";
import { lend } from "./lend";
import type { Scope } from "./scope";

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
  /** Emits `error` or `end` if the connection is lost. */
  readonly events: EventEmitter;
  /** Tells its statements from those on the pool's other connections. */
  readonly sender: unknown;
  /** Returns the work's `tx`. */
  lend(scope: Scope): object;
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
  /** The ORM's object whose transactions the work gets, if `db` is an adapter. */
  readonly orm?: object;
  borrow(limit: WaitLimit): Promise<Borrowed>;
  /** Returns whether callers are waiting for a connection to be given back. */
  hasQueue(): boolean;
}

interface PgClient extends EventEmitter {
  query(query: object | string): Promise<{ rows: (string | null)[][]; rowCount: number | null }>;
  release(shouldDestroy?: boolean): void;
  end(): Promise<void>;
}

interface PgPool {
  readonly waitingCount: number;
  connect(): Promise<PgClient>;
}

type MysqlCell = string | number | Buffer | null;
type MysqlReply = Promise<[MysqlCell[][] | { affectedRows: number }]>;

interface MysqlConnection extends EventEmitter {
  readonly connection: EventEmitter;
  query(query: object | string): MysqlReply;
  execute(query: object, params: string[]): MysqlReply;
  release(): void;
  destroy(): void;
}

interface MysqlPool {
  /** mysql2 has no public way to see its queue. Without this field, a short wait gets the engine's longer limit. */
  readonly pool: { readonly _connectionQueue?: { readonly length: number } };
  getConnection(): Promise<MysqlConnection>;
}

/** These override the application's own ways to read rows. */
const PG_ROWS = { rowMode: "array", types: { getTypeParser: (): unknown => String } };
const MYSQL_ROWS = {
  rowsAsArray: true,
  nestTables: false,
  supportBigNumbers: true,
  typeCast: (_: unknown, next: () => unknown): unknown => next(),
};

function pgWire(connection: PgClient): Wire {
  return {
    connection,
    core: connection,
    async execute(text, values): Promise<Result> {
      const { rows, rowCount } = await connection.query({ text, values, ...PG_ROWS });
      return { rows: rows.map((row) => row.map((cell) => cell ?? undefined)), changed: rowCount ?? 0 };
    },
    close(): void {
      connection.end().catch(() => undefined);
    },
  };
}

function mysqlWire(connection: MysqlConnection): Wire {
  return {
    connection,
    core: connection.connection,
    async execute(sql, params): Promise<Result> {
      const query = { sql, ...MYSQL_ROWS };
      // `query` escapes values itself, which is wrong under NO_BACKSLASH_ESCAPES. `execute` cannot run every statement.
      const [result] = await (params.length === 0 ? connection.query(query) : connection.execute(query, params));
      return Array.isArray(result)
        ? { rows: result.map((row) => row.map((cell) => cell?.toString())), changed: 0 }
        : { rows: [], changed: result.affectedRows };
    },
    close(): void {
      connection.destroy();
    },
  };
}

/**
 * Takes a connection that an ORM has borrowed. That of mysql2 may have either API.
 * @internal
 */
export function wireOf(dialect: Dialect, connection: object): Wire {
  if (dialect === "postgres") {
    return pgWire(connection as PgClient);
  }
  const given = connection as MysqlConnection & { promise?(): MysqlConnection };
  return mysqlWire(given.promise?.() ?? given);
}

/** Gives a connection back that arrives after the wait has ended. */
async function within<C extends { release(): void }>(limit: WaitLimit, borrowing: Promise<C>): Promise<C> {
  try {
    return await limit(borrowing);
  } catch (error) {
    const giveBack = (late: C): void => {
      late.release();
    };
    borrowing.then(giveBack).catch(() => undefined);
    throw error;
  }
}

function borrowed(wire: Wire, connection: { release(): void }, destroy: () => void): Borrowed {
  return {
    events: wire.connection,
    sender: wire.core,
    lend: (scope) => lend(scope, wire.connection),
    execute: (sql, params) => wire.execute(sql, params),
    query: (sql) => wire.connection.query(sql),
    release(): void {
      connection.release();
    },
    destroy,
  };
}

async function borrowPg(pool: PgPool, limit: WaitLimit): Promise<Borrowed> {
  watchPool(pool);
  const connection = await within(limit, pool.connect());
  return borrowed(pgWire(connection), connection, () => {
    connection.release(true);
  });
}

async function borrowMysql(pool: MysqlPool, limit: WaitLimit): Promise<Borrowed> {
  watchPool(pool.pool);
  const connection = await within(limit, pool.getConnection());
  return borrowed(mysqlWire(connection), connection, () => {
    connection.destroy();
  });
}

function postgres(pool: PgPool): Pool {
  const hasQueue = (): boolean => pool.waitingCount > 0;
  return { dialect: "postgres", placeholders: "$", core: pool, borrow: (limit) => borrowPg(pool, limit), hasQueue };
}

function mysql(pool: MysqlPool): Pool {
  const hasQueue = (): boolean => (pool.pool._connectionQueue?.length ?? 0) > 0;
  const borrow = (limit: WaitLimit): Promise<Borrowed> => borrowMysql(pool, limit);
  return { dialect: "mysql", placeholders: "?", core: pool.pool, borrow, hasQueue };
}

/** @internal */
export function driverPool(value: unknown): Pool | undefined {
  const given = Object(value) as Record<string, unknown>;
  const has = (method: string): boolean => typeof given[method] === "function";
  if (has("connect") && typeof given.totalCount === "number") {
    return postgres(value as PgPool);
  }
  if (has("getConnection") && has("promise")) {
    return mysql((value as { promise(): MysqlPool }).promise());
  }
  if (has("getConnection") && has("execute") && typeof given.pool === "object") {
    return mysql(value as MysqlPool);
  }
  return undefined;
}
