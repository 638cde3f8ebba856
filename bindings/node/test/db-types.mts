// The types that `tx` has with each driver. `guide.test.mjs` compiles this file.

import { connect, type Json, sweep } from "leasehold";
import mysql from "mysql2";
import mysqlPromise from "mysql2/promise";
import pg from "pg";

/** Unlike an assignment, this fails for `any` and `never`. */
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

const locks = connect("memory:");

await locks.lock("stock", { db: new pg.Pool(), ttl: "5s" }).run({ wait: 0 }, (lease, tx) => {
  const isClient: Same<typeof tx, pg.PoolClient> = true;
  return [isClient, tx, lease.token];
});

await locks.idempotent("pay", { db: mysqlPromise.createPool({}), maxIdle: "1m" }).run((_, tx) => {
  const isConnection: Same<typeof tx, mysqlPromise.PoolConnection> = true;
  return [isConnection, tx];
});

await locks.job("report", { db: mysql.createPool({}), period: "daily" }).schedule((run, tx) => {
  const hasPromises: Same<typeof tx, mysqlPromise.PoolConnection> = true;
  return [hasPromises, tx, run.periodStart];
});

await locks.lock("stock", { db: new pg.Pool() }).run(async (_, outer) => {
  await locks.idempotent("pay", { db: outer }).run((_, tx) => {
    const isClient: Same<typeof tx, pg.PoolClient> = true;
    return [isClient, tx];
  });
});

await locks.lock("stock", { db: mysql.createPool({}) }).run(async (_, outer) => {
  await locks.lock("account", { db: outer }).run((_, tx) => tx.execute("SELECT 1"));
  await locks.job("report", { db: outer, key: "k" }).run((_, tx) => {
    const isConnection: Same<typeof tx, mysqlPromise.PoolConnection> = true;
    return [isConnection, tx];
  });
});

// @ts-expect-error A single connection is no pool.
await sweep(new pg.Client());
// @ts-expect-error Without `db`, there is no transaction.
await locks.lock("stock").run((_: unknown, tx: pg.PoolClient) => tx);

await locks.scope().lock("stock", { db: new pg.Pool() }).run((_, tx) => {
  const isClient: Same<typeof tx, pg.PoolClient> = true;
  return [isClient, tx];
});

locks.lock("stock", { db: false }).failOpen();
await locks.idempotent("charge", { db: false, fingerprint: null, verbatim: true }).run((lease) => lease.token);
// @ts-expect-error With `db: false`, there is no transaction.
await locks.job("report", { db: false }).run((_: unknown, tx: pg.PoolClient) => tx);
// @ts-expect-error A number could be seconds.
locks.idempotent("charge", { remember: 86_400 });

// @ts-expect-error A lock with `db` cannot fail open.
locks.lock("stock", { db: new pg.Pool() }).failOpen();
// @ts-expect-error Work that may be unprotected cannot count on a token.
await locks.lock("stock").failOpen().run((held): number => held.check());
await locks.lock("stock").failOpen().run((held) => (held.token === undefined ? held.error : held.tokens));

interface Payment {
  id: number;
  at: Date;
  refunds: Date[];
  note?: string;
  total(): number;
}

true satisfies Same<Json<Payment>, { id: number; at: string; refunds: string[]; note?: string }>;
true satisfies Same<Json<void>, null>;
true satisfies Same<Json<{ id: bigint }>, { id: never }>;
