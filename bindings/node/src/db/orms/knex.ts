// The adapter for Knex.

import type { EventEmitter } from "node:events";

import {
  type Adapter,
  type Attachment,
  executeOn,
  type Gate,
  hasMethods,
  keepPending,
  openTransaction,
  sendThrough,
  withHooks,
  wrongDriver,
  wrongObject,
} from "../adapter";
import { wireOf } from "../drivers";
import { noticeStatement, startWatching } from "../elsewhere";
import type { Dialect } from "../pool";
import { sqlOf } from "../statement";
import { Patches } from "../wrap";

/** What `knex()` returns. */
export interface KnexLike<Tx> {
  transaction(work: (tx: Tx) => Promise<void>): Promise<unknown>;
  readonly client: unknown;
  readonly isTransaction?: boolean;
}

/** A connection, or the event of a query on it. */
interface Identified {
  readonly __knexUid: string;
  readonly __knexQueryUid?: string;
}

interface KnexClient extends EventEmitter {
  readonly driverName: string;
  readonly pool?: { numPendingAcquires(): number; numPendingCreates(): number };
  /** In a transaction, it always returns the connection of that. */
  acquireConnection(): Promise<Identified>;
}

const DIALECTS = new Map<string, Dialect>([
  ["pg", "postgres"],
  ["mysql2", "mysql"],
]);

const clientOf = (knex: unknown): KnexClient => (knex as { client: KnexClient }).client;

async function attach(dialect: Dialect, patches: Patches, tx: object, gate: Gate): Promise<Attachment> {
  const client = clientOf(tx);
  let lastQuery: unknown;
  // Knex emits this before it sends a query, also in a nested transaction. If a listener throws, the query fails.
  client.prependListener("query", (query: Identified) => {
    gate.admit(sqlOf(query))();
    lastQuery = query.__knexQueryUid;
  });
  // No event reliably tells that a query has settled. A nested transaction has a client of its own.
  patches.wrap(client, "query", (_, proceed) => keepPending(gate, proceed));
  patches.wrap(tx, "transaction", ([work], proceed) =>
    typeof work === "function" ? keepPending(gate, proceed) : proceed(),
  );
  client.on("query-error", (error: unknown, query: Identified) => {
    gate.noticeFailure(error, query.__knexQueryUid === lastQuery);
  });
  // If only their statements failed, Knex would give the connection back with its transaction open.
  for (const name of ["commit", "rollback"]) {
    patches.wrap(tx, name, (_, proceed) => sendThrough(gate, name, proceed));
  }
  const connection = await client.acquireConnection();
  patches.require(connection, "__knexUid");
  return { sender: connection.__knexUid, wire: wireOf(dialect, connection) };
}

function hasQueue({ pool }: KnexClient): boolean {
  return pool !== undefined && pool.numPendingAcquires() > pool.numPendingCreates();
}

/** Returns the `db` for Knex with the client `pg` or `mysql2`. The work gets a `Knex.Transaction`. */
export function fromKnex<Tx>(knex: KnexLike<Tx>): Adapter<Tx> {
  if (!hasMethods(knex, "queryBuilder", "transaction")) {
    throw wrongObject("fromKnex", "an instance of Knex 2.5 or later", knex);
  }
  if (knex.isTransaction) {
    throw openTransaction("fromKnex");
  }
  const client = clientOf(knex);
  const dialect = DIALECTS.get(client.driverName);
  if (dialect === undefined) {
    throw wrongDriver("fromKnex", "the clients pg and mysql2");
  }
  // `withUserParams` copies the client, but not its pool.
  const core = client.pool ?? client;
  const patches = Patches.of("Knex", core);
  if (startWatching(client)) {
    client.on("query", (query: Identified) => {
      noticeStatement(client.pool ?? client, query.__knexUid, sqlOf(query));
    });
  }
  return withHooks<Tx>(
    {
      dialect,
      orm: knex,
      transaction: (work) => knex.transaction(work),
      execute: async (tx, statement) => executeOn(wireOf(dialect, await clientOf(tx).acquireConnection()), statement),
    },
    {
      core,
      patches,
      attach: (tx, gate) => attach(dialect, patches, tx as object, gate),
      hasQueue: () => hasQueue(client),
    },
  );
}
