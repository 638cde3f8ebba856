// The adapter for Drizzle.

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
import { watchPool } from "../elsewhere";
import type { Dialect } from "../pool";
import { sqlOf } from "../statement";

/** What `drizzle()` returns. */
export interface DrizzleLike<Tx> {
  transaction(work: (tx: Tx) => Promise<void>): Promise<unknown>;
  readonly $with: unknown;
}

/** A database has its pool as `client`. A transaction has its connection, in a session that nested ones share. */
interface Internals {
  readonly session: { client: object };
}

const SENDING = new Set<unknown>(["query", "execute"]);

/** Drizzle itself lets a transaction use its connection after giving that back to the pool. */
function attach(dialect: Dialect, { session }: Internals, gate: Gate): Attachment {
  const { client } = session;
  const get = (_: object, name: string | symbol): unknown => {
    const member: unknown = Reflect.get(client, name);
    if (name === "connection" && dialect === "mysql") {
      // Drizzle's `iterator` sends its query on this object.
      gate.admit("")();
    }
    if (typeof member !== "function" || !SENDING.has(name)) {
      return member;
    }
    return (...args: unknown[]) => sendThrough(gate, sqlOf(args[0]), () => Reflect.apply(member, client, args));
  };
  session.client = new Proxy(client, { get });
  const wire = wireOf(dialect, client);
  return { sender: wire.core, wire };
}

/** Returns the `db` for a Drizzle database on a pool of `pg` or `mysql2`. The work gets Drizzle's transaction. */
export function fromDrizzle<Tx>(db: DrizzleLike<Tx>): Adapter<Tx> {
  if (!hasMethods(db, "$with", "$count", "transaction")) {
    throw wrongObject("fromDrizzle", "a database of Drizzle 0.36 or later", db);
  }
  if (hasMethods(db, "rollback")) {
    throw openTransaction("fromDrizzle");
  }
  const pool = driverPool((db as Partial<Internals>).session?.client);
  if (pool === undefined) {
    throw wrongDriver("fromDrizzle", "a pool of drizzle-orm/node-postgres or drizzle-orm/mysql2");
  }
  const { dialect, core } = pool;
  watchPool(core);
  return withHooks<Tx>(
    {
      dialect,
      orm: db,
      transaction: (work) => db.transaction(work),
      execute: (tx, statement) => executeOn(wireOf(dialect, (tx as Internals).session.client), statement),
    },
    { core, attach: (tx, gate) => attach(dialect, tx as Internals, gate), hasQueue: () => pool.hasQueue() },
  );
}
