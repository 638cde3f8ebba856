// The adapter for Kysely.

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
import { sqlOf } from "../statement";
import { Patches } from "../wrap";

/** An instance of `Kysely`. */
export interface KyselyLike<Tx> {
  transaction(): { execute(work: (tx: Tx) => Promise<void>): Promise<unknown> };
  readonly isTransaction: boolean;
}

/** Kysely's wrapper of a driver's connection. No plugin sees the queries that are sent directly on it. */
interface Connection {
  executeQuery(query: object): Promise<{ rows: object[]; numAffectedRows?: bigint }>;
}

interface Executor {
  /** The instances from `withPlugin` and `withSchema` share it. */
  readonly adapter: object;
  readonly plugins: readonly object[];
  compileQuery(node: object, id: object): { sql: string };
  provideConnection<T>(consumer: (connection: Connection) => Promise<T>): Promise<T>;
}

/** The part of an instance that builds a query without sending it. */
interface Builder {
  withoutPlugins(): Builder;
  withPlugin(plugin: object): Builder;
  selectFrom(table: string): { toOperationNode(): { from: { froms: [{ table: { schema?: { name: string } } }] } } };
}

const QUERY_ID = { queryId: "leasehold" };
/** A name and a parameter. How they are written shows the dialect, even after a bundler has renamed its class. */
const PROBE = {
  kind: "RawNode",
  sqlFragments: ["", " ", ""],
  parameters: [
    { kind: "IdentifierNode", name: "a" },
    { kind: "ValueNode", value: 1 },
  ],
};
const DIALECTS = new Map<string, Dialect>([
  ['"a" $1', "postgres"],
  ["`a` ?", "mysql"],
]);

const gates = new WeakMap<Connection, Gate>();
/** By transaction. Kysely no longer provides the connection after a deadlock, when its settings must still be restored. */
const connections = new WeakMap<object, Connection>();

const executorOf = (db: unknown): Executor => (db as { getExecutor(): Executor }).getExecutor();

/** Returns the argument of the instance's last `withSchema`. The application's own plugins must see no query of ours. */
function schemaOf(db: unknown): string | undefined {
  const plugin = executorOf(db).plugins.find((it) => it.constructor.name === "WithSchemaPlugin");
  const query = plugin && (db as Builder).withoutPlugins().withPlugin(plugin).selectFrom("a").toOperationNode();
  return query?.from.froms[0].table.schema?.name;
}

async function connectionOf(tx: object): Promise<Connection> {
  const connection = connections.get(tx) ?? (await executorOf(tx).provideConnection((it) => Promise.resolve(it)));
  connections.set(tx, connection);
  return connection;
}

/** An open stream counts as one statement, because its reads pass no hook. */
async function* streamThrough(gate: Gate | undefined, sql: string, stream: () => unknown): AsyncGenerator {
  const settle = gate?.admit(sql);
  try {
    yield* stream() as AsyncIterable<unknown>;
  } finally {
    settle?.();
  }
}

function watchConnection(patches: Patches, core: object, connection: Connection): void {
  if (startWatching(connection)) {
    patches.wrap(connection, "executeQuery", ([query], proceed) => {
      noticeStatement(core, connection, sqlOf(query));
      return sendThrough(gates.get(connection), sqlOf(query), proceed);
    });
    patches.wrap(connection, "streamQuery", ([query], proceed) => {
      noticeStatement(core, connection, sqlOf(query));
      return streamThrough(gates.get(connection), sqlOf(query), proceed);
    });
  }
}

function watch(patches: Patches, executor: Executor): void {
  // This warns at once, even if no connection is free.
  patches.wrap(executor, "executeQuery", ([query], proceed) => {
    noticeStatement(executor.adapter, executor, sqlOf(query));
    return proceed();
  });
  patches.wrap(executor, "provideConnection", ([consumer, ...others], proceed) => {
    const watching = (connection: Connection): unknown => {
      watchConnection(patches, executor.adapter, connection);
      return (consumer as (connection: Connection) => unknown)(connection);
    };
    return proceed([watching, ...others]);
  });
}

async function attach(patches: Patches, tx: object, gate: Gate): Promise<Attachment> {
  const connection = await connectionOf(tx);
  gates.set(connection, gate);
  // Older versions let a transaction use its connection after giving that back to the pool.
  patches.wrap(executorOf(tx), "executeQuery", (_, proceed) => sendThrough(gate, "", proceed));
  return {
    sender: connection,
    detach(): void {
      if (gates.get(connection) === gate) {
        gates.delete(connection);
      }
    },
  };
}

/** Kysely has mysql2 escape values with backslashes, which is wrong under NO_BACKSLASH_ESCAPES. Bytes are sent as hex. */
function mysqlParameter(text: string): string | Buffer {
  return /["'\\\p{Cc}]/u.test(text) ? Buffer.from(text) : text;
}

async function execute(dialect: Dialect, tx: object, statement: AdapterStatement): Promise<AdapterResult> {
  const { sql, params, returnsRows } = statement;
  const parameters = dialect === "mysql" ? params.map(mysqlParameter) : params;
  const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
  const connection = await connectionOf(tx);
  const result = await connection.executeQuery({ sql, parameters, query, queryId: QUERY_ID });
  return returnsRows ? result.rows : Number(result.numAffectedRows ?? 0);
}

/**
 * Returns the `db` for Kysely on PostgreSQL or MySQL. The work gets Kysely's `Transaction`.
 *
 * Kysely hides its connections and its pool. If the connection dies, the next query fails, but `lease.signal` aborts
 * only as `maxIdle` runs out. A call may wait 10 s for a full pool even if its `wait` is shorter.
 *
 * With `pg`, give each connection a listener for `error`. Otherwise the process ends if the server closes a connection
 * that Kysely is using, as it does after `maxIdle`.
 */
export function fromKysely<Tx>(db: KyselyLike<Tx>): Adapter<Tx> {
  if (!hasMethods(db, "getExecutor", "selectNoFrom", "transaction")) {
    throw wrongObject("fromKysely", "an instance of Kysely 0.27 or later", db);
  }
  if (db.isTransaction) {
    throw openTransaction("fromKysely");
  }
  const executor = executorOf(db);
  const dialect = DIALECTS.get(executor.compileQuery(PROBE, QUERY_ID).sql);
  if (dialect === undefined) {
    throw wrongDriver("fromKysely", "PostgresDialect and MysqlDialect");
  }
  const patches = Patches.of("Kysely", executor.adapter);
  if (startWatching(executor)) {
    watch(patches, executor);
  }
  return withHooks<Tx>(
    {
      dialect,
      orm: db,
      transaction: (work) => db.transaction().execute(work),
      execute: (tx, statement) => execute(dialect, tx as object, statement),
    },
    { core: executor.adapter, schema: schemaOf(db), patches, attach: (tx, gate) => attach(patches, tx as object, gate) },
  );
}
