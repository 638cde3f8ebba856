// The adapter for TypeORM.

import { databaseError } from "../../errors";
import {
  type Adapter,
  type Attachment,
  executeOn,
  type Gate,
  hasMethods,
  openTransaction,
  sendThrough,
  withHooks,
  wrongDriver,
  wrongObject,
} from "../adapter";
import { driverPool, wireOf } from "../drivers";
import { noticeStatement, startWatching } from "../elsewhere";
import type { Dialect } from "../pool";
import { sqlOf } from "../statement";
import { Patches } from "../wrap";

/** A `DataSource`. */
export interface TypeOrmLike<Tx> {
  readonly manager: Tx;
  readonly options: { readonly type: string };
  readonly driver: object;
  transaction(work: (tx: unknown) => Promise<void>): Promise<unknown>;
}

interface QueryRunner {
  /** It is 1 in a transaction, and higher under its savepoints. */
  transactionDepth: number;
  /** Returns the runner's connection. */
  connect(): Promise<object>;
}

const WANTED = "a DataSource of TypeORM 0.3.20 or later";
const DIALECTS = new Map<string, Dialect>([
  ["postgres", "postgres"],
  ["mysql", "mysql"],
  ["mariadb", "mysql"],
]);

const runnerOf = (manager: unknown): QueryRunner => (manager as { queryRunner: QueryRunner }).queryRunner;

/** Every query goes through a runner. */
function watch(patches: Patches, dataSource: object): void {
  patches.wrap(dataSource, "createQueryRunner", (_, create) => {
    const runner = create() as object;
    patches.wrap(runner, "query", ([sql], proceed) => {
      noticeStatement(dataSource, runner, sqlOf(sql));
      return proceed();
    });
    return runner;
  });
}

/** TypeORM would end only the innermost savepoint, and give the connection back with its transaction open. */
function refuseOpenSavepoints(runner: QueryRunner): void {
  if (runner.transactionDepth !== 1) {
    runner.transactionDepth = 1;
    const hint = "await each transaction on tx before the work returns";
    throw databaseError("the work has returned before a transaction that it began has ended", hint);
  }
}

async function attach(dialect: Dialect, patches: Patches, runner: QueryRunner, gate: Gate): Promise<Attachment> {
  const connection = await runner.connect();
  if (dialect === "mysql" && !hasMethods(connection, "promise")) {
    throw wrongDriver("fromTypeOrm", "the drivers pg and mysql2");
  }
  for (const name of ["query", "stream"]) {
    patches.wrap(runner, name, ([sql], proceed) => sendThrough(gate, sqlOf(sql), proceed));
  }
  patches.wrap(runner, "release", (_, proceed) => sendThrough(gate, "ROLLBACK", proceed));
  // Some versions change the depth before they send a statement, so late callers are refused before that.
  for (const name of ["startTransaction", "commitTransaction", "rollbackTransaction"]) {
    patches.wrap(runner, name, (_, proceed) => sendThrough(gate, "", proceed));
  }
  return {
    sender: runner,
    wire: wireOf(dialect, connection),
    prepareEnd(): void {
      refuseOpenSavepoints(runner);
    },
  };
}

function hasQueue(driver: { master?: unknown; pool?: unknown }): boolean {
  return driverPool(driver.master ?? driver.pool)?.hasQueue() ?? false;
}

/**
 * Returns the `db` for a `DataSource` on `pg` or `mysql2`. The work gets the `EntityManager` of a transaction.
 * Leasehold's tables need no entity, because TypeORM leaves tables without one alone.
 */
export function fromTypeOrm<Tx>(dataSource: TypeOrmLike<Tx>): Adapter<Tx> {
  if (!hasMethods(dataSource, "initialize", "createQueryRunner")) {
    const isTransaction = hasMethods(runnerOf(Object(dataSource)), "commitTransaction");
    throw isTransaction ? openTransaction("fromTypeOrm") : wrongObject("fromTypeOrm", WANTED, dataSource);
  }
  const dialect = DIALECTS.get(dataSource.options.type);
  if (dialect === undefined) {
    throw wrongDriver("fromTypeOrm", "the types postgres, mysql and mariadb");
  }
  const patches = Patches.of("TypeORM", dataSource);
  if (startWatching(dataSource)) {
    watch(patches, dataSource);
  }
  return withHooks<Tx>(
    {
      dialect,
      orm: dataSource,
      transaction: (work) => dataSource.transaction((manager) => work(manager as Tx)),
      execute: async (tx, statement) => executeOn(wireOf(dialect, await runnerOf(tx).connect()), statement),
    },
    {
      core: dataSource,
      schema: (dataSource.options as { schema?: string }).schema,
      patches,
      attach: (tx, gate) => attach(dialect, patches, runnerOf(tx), gate),
      hasQueue: () => hasQueue(dataSource.driver),
    },
  );
}
