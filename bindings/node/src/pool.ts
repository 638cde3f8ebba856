// Gives the pools of `pg` and `mysql2` one interface.

import type { EventEmitter } from "node:events";

import { databaseError } from "./errors";
import { describe } from "./input";

/** The kind of a database's SQL. MariaDB's is `"mysql"`. */
export type Dialect = "postgres" | "mysql";

/** @internal */
export interface Result {
  readonly rows: readonly (readonly (string | undefined)[])[];
  readonly changed: number;
}

/**
 * A connection that a pool has lent.
 * @internal
 */
export interface Borrowed {
  /** The driver's own object. */
  readonly connection: EventEmitter & { query(sql: string): Promise<unknown> };
  /** The same, without mysql2's wrapper for promises. */
  readonly core: object;
  execute(sql: string, params: string[]): Promise<Result>;
  release(): void;
  destroy(): void;
}

/** @internal */
export interface Pool {
  readonly dialect: Dialect;
  readonly placeholders: "$" | "?";
  /** The driver's own pool, which all of mysql2's wrappers for promises share. */
  readonly core: object;
  borrow(): Promise<Borrowed>;
  /** Returns whether callers are waiting for a connection to be given back. */
  hasQueue(): boolean;
}

interface PgClient extends EventEmitter {
  query(query: object | string): Promise<{ rows: (string | null)[][]; rowCount: number | null }>;
  release(shouldDestroy?: boolean): void;
}

interface PgPool {
  readonly waitingCount: number;
  connect(): Promise<PgClient>;
}

type MysqlCell = string | number | Buffer | null;
type MysqlReply = Promise<[MysqlCell[][] | { affectedRows: number }]>;

interface MysqlConnection extends EventEmitter {
  readonly connection: object;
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

async function borrowPg(pool: PgPool): Promise<Borrowed> {
  const connection = await pool.connect();
  return {
    connection,
    core: connection,
    async execute(text, values): Promise<Result> {
      const { rows, rowCount } = await connection.query({ text, values, ...PG_ROWS });
      return { rows: rows.map((row) => row.map((cell) => cell ?? undefined)), changed: rowCount ?? 0 };
    },
    release(): void {
      connection.release();
    },
    destroy(): void {
      connection.release(true);
    },
  };
}

async function borrowMysql(pool: MysqlPool): Promise<Borrowed> {
  const connection = await pool.getConnection();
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
    release(): void {
      connection.release();
    },
    destroy(): void {
      connection.destroy();
    },
  };
}

function postgres(pool: PgPool): Pool {
  const hasQueue = (): boolean => pool.waitingCount > 0;
  return { dialect: "postgres", placeholders: "$", core: pool, borrow: () => borrowPg(pool), hasQueue };
}

function mysql(pool: MysqlPool): Pool {
  const hasQueue = (): boolean => (pool.pool._connectionQueue?.length ?? 0) > 0;
  return { dialect: "mysql", placeholders: "?", core: pool.pool, borrow: () => borrowMysql(pool), hasQueue };
}

/** @internal */
export function recognize(value: unknown, label: string): Pool {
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
  const reason = has("connect") && has("query") ? "; a single connection may be in another transaction" : "";
  throw databaseError(
    `${label} must be a pool of pg or mysql2, not ${describe(value)}${reason}`,
    "pass new pg.Pool(...) or mysql.createPool(...), and run the work's queries on its second argument",
  );
}
