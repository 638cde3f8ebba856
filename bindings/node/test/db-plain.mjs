// Work with `db` does what a plain transaction does. `db.test.mjs` runs these, because its tests take turns on MySQL.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Propagation, TransactionHost } from "@nestjs-cls/transactional";
import { TransactionalAdapterPrisma } from "@nestjs-cls/transactional-adapter-prisma";
import { fromPrisma } from "leasehold";
import { ClsServiceManager } from "nestjs-cls";

import { addEffect, fail, MISUSE, postgres, stepsOf, unexpected } from "./databases.mjs";
import { openOrm } from "./db-orms.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, gate, isFree, strictClientOf, untilAborted, warningsOf } from "./support.mjs";

const ITEMS = ["a", "b", "c"];

export function testPlainDriver(open) {
  test("statements and joined work that the work does not await commit with it", async (t) => {
    const database = await open(t);
    const client = strictClientOf(t);
    const addTwo = (tx, step) => addEffect(tx, step).then(() => addEffect(tx, step + 1));
    await client.idempotent("pay", { db: database.db }).run((_, tx) => {
      void addTwo(tx, 1);
      void client.lock("a", { db: tx }).run((_, inner) => void addTwo(inner, 3));
      void client.idempotent("inner", { db: tx }).run((_, inner) => void addTwo(inner, 5));
      void client.job("job", { db: tx }).run((_, inner) => void addTwo(inner, 7));
    });
    assert.deepEqual(await stepsOf(database), [1, 2, 3, 4, 5, 6, 7, 8]);
  });
}

function testPlainOrm(open, name) {
  test("statements that the work does not await commit with it", async (t) => {
    const { db, book, booked, nest, client } = await openOrm(t, open, name);
    const works = {
      call: (tx) => ITEMS.forEach(async (item) => await book(tx, item)),
      chain: (tx) => ITEMS.forEach(async (item) => await book(tx, `${item}1`).then(() => book(tx, `${item}2`))),
      joined: (tx) => client.lock("a", { db: tx }).run(() => ITEMS.forEach(async () => await book(tx, "joined"))),
    };
    // Prisma itself refuses to commit around a nested transaction that is open.
    if (name !== "prisma") {
      works.nested = (tx) => void nest(tx, (inner) => book(inner, "x").then(() => book(inner, "y")));
    }
    for (const [key, work] of Object.entries(works)) {
      await client.idempotent(key, { db: db() }).run((_, tx) => work(tx));
    }
    const expected = ["a", "a1", "a2", "b", "b1", "b2", "c", "c1", "c2", "joined", "joined", "joined"];
    assert.deepEqual(await booked(), works.nested ? [...expected, "x", "y"] : expected);
  });

  test("work that has waited for a connection has its own caller's context", async (t) => {
    const { db, book, client } = await openOrm(t, open, name, { size: 1 });
    const request = new AsyncLocalStorage();
    t.after(() => request.disable());
    const work = (_, tx) => book(tx, "paid").then(() => request.getStore());
    const pay = (item) => request.run(item, () => client.idempotent(item, { db: db() }).run(work));
    assert.deepEqual(await Promise.all(ITEMS.map(pay)), ITEMS);
  });

  test("calls that hold all connections and wait for another fail after maxIdle, and the pool recovers", async (t) => {
    const { orm, db, sql, book, booked, client } = await openOrm(t, open, name, { size: 2 });
    const inside = [gate(), gate()];
    const pay = (index) =>
      client.idempotent(`pay:${index}`, { db: db(), maxIdle: "2s" }).run(async (lease, tx) => {
        await book(tx, "idle");
        inside[index].open();
        await inside[1 - index].passed;
        await sql(orm, "SELECT 1");
        await untilAborted(lease.signal);
        assert.ok(!(await isFree(client, lease.name)), "the lease lasts until the work has settled");
      });
    await Promise.all([0, 1].map((index) => assert.rejects(pay(index), /max_?idle/i)));
    await client.idempotent("pay:0", { db: db() }).run((_, tx) => book(tx, "next").then(() => 1));
    assert.deepEqual(await booked(), ["next"]);
  });
}

/** Returns Sequelize with its ambient transactions, its model of `effects`, and an adapter. */
async function openSequelize(t) {
  const [{ Sequelize, DataTypes, QueryTypes }, cls] = await Promise.all([import("sequelize"), import("cls-hooked")]);
  const database = await postgres(t);
  const { connectionString, options } = database.settings.login;
  Sequelize.useCLS(cls.createNamespace("test"));
  const orm = new Sequelize(connectionString, { dialectOptions: { options }, logging: false });
  t.after(() => orm.close());
  t.after(() => cls.destroyNamespace("test"));
  const columns = { step: { type: DataTypes.INTEGER, primaryKey: true } };
  const db = {
    dialect: "postgres",
    orm,
    transaction: (work) => orm.transaction(work),
    async execute(transaction, { sql, params, returnsRows }) {
      const type = returnsRows ? QueryTypes.SELECT : QueryTypes.BULKUPDATE;
      return (await orm.query(sql, { transaction, bind: params, type })) ?? 0;
    },
  };
  return { database, db, Effect: orm.define("effects", columns, { timestamps: false }) };
}

/** Returns the host of `@nestjs-cls/transactional` on Prisma, and an adapter for each propagation. */
async function openTransactionHost(t) {
  const opened = await openOrm(t, postgres, "prisma");
  const defaultTxOptions = { maxWait: 60_000, timeout: 60_000 };
  const options = new TransactionalAdapterPrisma({}).optionsFactory(opened.orm);
  const host = new TransactionHost({ ...options, defaultTxOptions, enableTransactionProxy: false });
  const adapter = (propagation) => ({
    ...fromPrisma(opened.orm),
    transaction: (work) => host.withTransaction(propagation, () => work(host.tx)),
  });
  return { ...opened, host, adapter };
}

function testAmbientTransactions() {
  test("Sequelize's ambient transaction reaches the work", async (t) => {
    const { database, db, Effect } = await openSequelize(t);
    const client = clientOf(t);
    const pay = (step, then) =>
      client.idempotent("pay", { db }).run(async (_, tx) => {
        await Effect.create({ step });
        await client.lock("a", { db: tx }).run(() => Effect.create({ step: step + 1 }));
        then?.();
      });
    await assert.rejects(pay(1, fail), RangeError);
    await pay(3);
    assert.deepEqual(await stepsOf(database), [3, 4]);
  });

  test("the transaction of nestjs-cls reaches the work, and so does the caller's context", async (t) => {
    const { host, adapter, book, booked, client } = await openTransactionHost(t);
    const db = adapter(Propagation.RequiresNew);
    const cls = ClsServiceManager.getClsService();
    const request = new AsyncLocalStorage();
    t.after(() => request.disable());
    const pay = (scope, then) =>
      client.idempotent("pay", { db }).run(async () => {
        assert.deepEqual([cls.get("tenant"), request.getStore()], ["b", 17]);
        assert.equal(client.scope(), scope);
        await book(host.tx, "outer");
        await client.idempotent("inner", { db }).run(() => book(host.tx, "inner").then(() => 1));
        then?.();
      });
    const serve = (then) =>
      cls.runWith({ tenant: "b" }, () => request.run(17, () => client.scope().run((scope) => pay(scope, then))));
    await assert.rejects(serve(fail), RangeError);
    await serve();
    assert.deepEqual(await booked(), ["inner", "outer"]);
  });

  test("an adapter that gives an inner call the open transaction is refused", async (t) => {
    const { host, adapter, book, booked, client } = await openTransactionHost(t);
    const db = adapter(Propagation.Required);
    await client.idempotent("pay", { db }).run(async () => {
      await assert.rejects(client.idempotent("inner", { db }).run(unexpected), { ...MISUSE, message: /already open/ });
      await book(host.tx, "outer");
    });
    assert.deepEqual(await booked(), ["outer"]);
  });
}

export function testPlainOnce() {
  describe("ambient transactions", testAmbientTransactions);

  test("work whose statements go on for maxIdle after it has returned is rolled back", async (t) => {
    const database = await postgres(t);
    let writing;
    const writeForEver = async (tx) => {
      for (;;) {
        await addEffect(tx);
      }
    };
    const paying = clientOf(t)
      .idempotent("pay", { db: database.db, maxIdle: "2s" })
      .run((_, tx) => void (writing = assert.rejects(writeForEver(tx), MISUSE)));
    await assert.rejects(paying, { ...MISUSE, message: /has returned, but its statements/ });
    await writing;
    assert.deepEqual(await stepsOf(database), []);
  });

  test("maxIdle spares work that sends a long statement, or many short ones", async (t) => {
    const work = async (name) => {
      const { db, sql, book, booked, client } = await openOrm(t, postgres, name);
      await client.lock("a", { db: db(), maxIdle: "3s" }).run(async (_, tx) => {
        await sql(tx, "SELECT pg_sleep(3.2)::text");
        for (let count = 0; count < 16; count++) {
          await sleep(200).then(() => book(tx, "busy"));
        }
      });
      assert.equal((await booked()).length, 16);
    };
    await Promise.all(["prisma", "kysely"].map(work));
  });

  test("maxIdle frees the connection of a Prisma query whose extension waits for the pool, and warns", async (t) => {
    const { orm, sql, book, client } = await openOrm(t, postgres, "prisma", { size: 1 });
    const audited = ({ args, query }) => sql(orm, "SELECT 1").then(() => query(args));
    const db = fromPrisma(orm.$extends({ query: { $allModels: { $allOperations: audited } } }));
    // Its query arrives after the rollback, and is no write on another connection.
    const lateBooking = (_, tx) => book(tx, "a");
    const pay = () => client.idempotent("audited", { db, maxIdle: "2s" }).run(lateBooking);
    const warnings = (await warningsOf(() => assert.rejects(pay(), /max_idle/))).join();
    assert.match(warnings, /audited.*LH0573/);
    assert.doesNotMatch(warnings, /lateBooking/);
  });
}

export function testPlainOrms(open) {
  for (const name of Object.keys(ORMS)) {
    describe(name, () => testPlainOrm(open, name));
  }

  // On PostgreSQL, a stream needs a further package.
  if (open !== postgres) {
    test("maxIdle spares work that waits for a stream of Kysely", async (t) => {
      const { db, client } = await openOrm(t, open, "kysely");
      const read = async (_, tx) => {
        const rows = [];
        for await (const row of tx.selectNoFrom(({ fn, lit }) => fn("SLEEP", [lit(3.2)]).as("slept")).stream()) {
          rows.push(row);
        }
        return rows;
      };
      assert.deepEqual(await client.lock("a", { db: db(), maxIdle: "3s" }).run(read), [{ slept: 0 }]);
    });
  }
}
