// Gives the pools of `pg` and `mysql2` one interface.

import type { EventEmitter } from "node:events";

import { watchPool } from "./elsewhere";
import type { Borrowed, Dialect, Pool, Result, WaitLimit, Wire } from "./pool";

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
    connection: wire.connection,
    sender: wire.core,
    showsAllStatements: true,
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
