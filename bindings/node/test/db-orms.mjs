// The adapters of the five ORMs. `db.test.mjs` runs these, because its tests take turns on MySQL.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, test } from "node:test";

import { BusyError, fromDrizzle, fromKnex, fromKysely, fromPrisma, fromTypeOrm, sweep } from "leasehold";

import { fail, MISUSE, postgres, unexpected } from "./databases.mjs";
import { testJobRows } from "./db-tenants.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, gate, isFree, logged, mistake, until } from "./support.mjs";

const ADAPTERS = { prisma: fromPrisma, drizzle: fromDrizzle, knex: fromKnex, typeorm: fromTypeOrm, kysely: fromKysely };
const SET_UP = "SET SESSION sql_mode = 'NO_BACKSLASH_ESCAPES', wait_timeout = 777, innodb_lock_wait_timeout = 77";
const SETTINGS = {
  postgres: "SELECT current_setting('lock_timeout') AS a, current_setting('idle_in_transaction_session_timeout') AS b",
  mysql: "SELECT @@innodb_lock_wait_timeout AS a, @@wait_timeout AS b",
};
const SESSION = { postgres: "SELECT pg_backend_pid() AS id", mysql: "SELECT CONNECTION_ID() AS id" };

/** Drizzle wraps the error of a query. */
const isMisuse = (error) => error.code === MISUSE.code || error.cause?.code === MISUSE.code;

export async function openOrm(t, open, name, options = {}) {
  const database = await open(t);
  await database.sql("CREATE TABLE bookings (receipt varchar(80) PRIMARY KEY, payment varchar(80))");
  const orm = await ORMS[name]({ ...database.settings, size: 3, setUp: SET_UP, ...options });
  t.after(() => orm.close());
  return {
    ...orm,
    database,
    dialect: database.settings.dialect,
    client: clientOf(t),
    book: (tx, payment, receipt = randomUUID()) => orm.book(tx, { receipt, payment }),
    booked: async () => (await database.sql("SELECT payment FROM bookings ORDER BY payment")).flat(),
  };
}

function testOrm(open, name) {
  test("100 payments are booked once, despite duplicates, failures and a small pool", async (t) => {
    const { db, book, client, database } = await openOrm(t, open, name);
    const payments = Array.from({ length: 100 }, (_, number) => `p${number}`);
    const failing = new Set(payments.filter((_, number) => number % 10 === 0));
    const pay = (host, payment) =>
      host.idempotent(payment, { db: db(), remember: "forever", ttl: "5m" }).run(async (_, tx) => {
        const receipt = randomUUID();
        await book(tx, payment, receipt);
        return failing.delete(payment) ? fail() : receipt;
      });
    const payOrRetry = (host, payment) =>
      pay(host, payment).catch((error) => (error instanceof RangeError ? pay(host, payment) : Promise.reject(error)));
    // The two hosts share no lock store, so only the database keeps them apart.
    const other = clientOf(t);
    const requests = payments.flatMap((payment, number) => {
      const hosts = number % 8 === 0 ? [client, other, client] : [client];
      return hosts.map((host) => ({ host, payment }));
    });
    const receipts = await Promise.all(requests.map(({ host, payment }) => payOrRetry(host, payment)));
    const rows = await database.sql("SELECT payment, receipt FROM bookings");
    const booked = new Map(rows);
    assert.equal(rows.length, 100);
    assert.deepEqual(receipts, requests.map(({ payment }) => booked.get(payment)));
  });

  test("calls, forget, jobs and sweep work, and leave the connection's settings as they were", async (t) => {
    const { orm, db, sql, book, booked, client, database, dialect } = await openOrm(t, open, name, { size: 1 });
    const before = await sql(orm, SETTINGS[dialect]);
    const result = { snake_case: `"it's" \\ é ? $1` };
    const call = (host) => host.idempotent("it's?", { db: db(), wait: "20s" });
    await assert.rejects(call(client).run(fail), RangeError);
    assert.deepEqual(await sql(orm, SETTINGS[dialect]), before);
    await call(client).run(() => result);
    assert.deepEqual(await call(client).run(unexpected), result);
    assert.deepEqual(await call(clientOf(t)).run(unexpected), result);
    assert.equal(await call(client).forget(), true);
    assert.equal(await sweep(db()), 1);
    for (const host of [client, clientOf(t)]) {
      await host.job("report", { db: db(), key: "k" }).run((_, tx) => book(tx, "job"));
    }
    assert.deepEqual(await booked(), ["job"]);

    await database.sql("DROP TABLE leasehold_fence");
    await assert.rejects(client.lock("a", { db: db() }).run(unexpected), /has no table leasehold_fence/);
    assert.deepEqual(await sql(orm, SETTINGS[dialect]), before);
  });

  test("nested work commits exactly with the work around it", async (t) => {
    const { db, book, booked, nest, client } = await openOrm(t, open, name, { size: 1 });
    const run = (last) =>
      client.idempotent("outer", { db: db() }).run(async (_, tx) => {
        await Promise.all([
          client.lock("a", { db: tx }).run((_, inner) => book(inner, "lock")),
          client.idempotent("inner", { db: tx }).run((_, inner) => book(inner, "call").then(() => 1)),
          client.job("job", { db: tx, key: "k" }).run((_, inner) => book(inner, "job", "taken")),
        ]);
        await assert.rejects(client.lock("b", { db: tx }).run(() => book(tx, "duplicate", "taken")));
        await assert.rejects(nest(tx, (inner) => book(inner, "undone").then(fail)), RangeError);
        assert.ok(!(await isFree(client, "a")));
        last();
      });
    await assert.rejects(run(fail), RangeError);
    assert.deepEqual(await booked(), []);
    await run(() => {});
    assert.deepEqual(await booked(), ["call", "job", "lock"]);
  });

  test("the work can neither commit its transaction nor outlast it", async (t) => {
    const { db, sql, book, booked, nest, client } = await openOrm(t, open, name, { size: 1 });
    const lock = client.lock("a", { db: db() });
    const commits = [(tx) => sql(tx, "COMMIT")];
    if (name === "knex") {
      commits.push((tx) => tx.commit());
    } else if (name === "typeorm") {
      commits.push((tx) => tx.queryRunner.commitTransaction());
    }
    for (const commit of commits) {
      const swallowing = async (_, tx) => {
        await book(tx, "early");
        await assert.rejects(commit(tx), isMisuse);
      };
      await assert.rejects(lock.run(swallowing), MISUSE);
    }

    let kept;
    let leftOver;
    const entered = gate();
    const bookForEver = async (tx) => {
      for (;;) {
        await book(tx, "left over");
        entered.open();
      }
    };
    const leaving = async (_, tx) => {
      kept = tx;
      leftOver = assert.rejects(nest(tx, bookForEver));
      await entered.passed;
      fail();
    };
    await assert.rejects(lock.run(leaving), RangeError);
    await leftOver;
    await assert.rejects(async () => await book(kept, "late"));
    await lock.run((_, tx) => book(tx, "next"));
    assert.deepEqual(await booked(), ["next"]);
  });

  testJobRows(async (t) => {
    const { db, book, booked, database } = await openOrm(t, open, name);
    const count = async () => (await booked()).length;
    return { db: db(), bill: (tx) => book(tx, "bill"), count, sql: database.sql };
  });

  test("the rows of the ORM are replayed", async (t) => {
    const { db, sql, book, client } = await openOrm(t, open, name);
    const call = client.idempotent("pay", { db: db() });
    await call.run((_, tx) => book(tx, "paid").then(() => sql(tx, "SELECT payment FROM bookings")));
    assert.deepEqual(await call.run(unexpected), [{ payment: "paid" }]);
  });

  if (open !== postgres) {
    test("a statement at which MySQL would commit is not sent", async (t) => {
      const { db, sql, book, booked, client } = await openOrm(t, open, name);
      const work = (_, tx) => book(tx, "early").then(() => sql(tx, "TRUNCATE effects"));
      const isRefusal = (error) => (error.cause ?? error).code === "LH0568";
      await assert.rejects(client.idempotent("pay", { db: db() }).run(work), isRefusal);
      assert.deepEqual(await booked(), []);
    });
  }

  test("a lost connection fails only its own call", async (t) => {
    const { db, sql, book, booked, client, database, dialect } = await openOrm(t, open, name, { size: 1 });
    const call = client.idempotent("a", { db: db() });
    const losing = async (_, tx) => {
      await book(tx, "lost");
      const [{ id }] = await sql(tx, SESSION[dialect]);
      await database.terminate(id);
      await until(() => sql(tx, "SELECT 1").then(() => false, () => true));
    };
    await assert.rejects(call.run(losing));
    await call.run((_, tx) => book(tx, "next").then(() => 1));
    assert.deepEqual(await booked(), ["next"]);
  });

  test("the loser of a deadlock commits nothing, even if it catches the error", async (t) => {
    const { db, sql, book, booked, client, database } = await openOrm(t, open, name);
    await database.sql("INSERT INTO bookings VALUES ('0', 'row'), ('1', 'row')");
    const locked = [gate(), gate()];
    const lockRow = (tx, row) => sql(tx, `SELECT payment FROM bookings WHERE receipt = '${row}' FOR UPDATE`);
    const run = (own) =>
      client.idempotent(`call:${own}`, { db: db() }).run(async (_, tx) => {
        await lockRow(tx, own);
        locked[own].open();
        await locked[1 - own].passed;
        await lockRow(tx, 1 - own).catch(() => {});
        await book(tx, "after");
      });
    const outcomes = await Promise.allSettled([run(0), run(1)]);
    assert.deepEqual(outcomes.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
    assert.deepEqual(await booked(), ["after", "row", "row"]);
  });
}

export function testOrms(open) {
  for (const name of Object.keys(ORMS)) {
    describe(name, () => testOrm(open, name));
  }

  test("Prisma on prepared statements works, or names the option that MySQL needs", async (t) => {
    const { db, client, dialect } = await openOrm(t, open, "prisma", { useTextProtocol: false });
    const call = client.idempotent("a", { db: db() });
    if (dialect === "postgres") {
      assert.equal(await call.run(() => 1), 1);
    } else {
      await assert.rejects(call.run(unexpected), { ...MISUSE, message: /useTextProtocol: true/ });
    }
  });
}

function testOrmOnce(name) {
  const adapter = ADAPTERS[name];

  test("a bare ORM, an open transaction and a wrong object are refused", async (t) => {
    const { orm, db, client } = await openOrm(t, postgres, name);
    const namesAdapter = { ...MISUSE, message: new RegExp(adapter.name) };
    assert.throws(() => client.lock("a", { db: orm }), namesAdapter);
    await db().transaction(async (tx) => {
      assert.throws(() => client.lock("a", { db: tx }), namesAdapter);
      assert.throws(() => adapter(tx), { ...MISUSE, message: /open transaction/ });
    });
    for (const wrong of [undefined, null, "text", {}]) {
      assert.throws(() => adapter(wrong), namesAdapter);
    }
  });

  test("only a write beside tx gets a warning", async (t) => {
    const { orm, db, sql, book, nest, client } = await openOrm(t, postgres, name);
    const warns = async (work) => {
      Object.defineProperty(work, "name", { value: randomUUID() });
      await client.lock("a", { db: db() }).run(work);
      return logged.some((message) => message.includes(work.name) && message.includes("another connection"));
    };
    assert.equal(await warns((_, tx) => nest(tx, (inner) => book(inner, "nested"))), false);
    assert.equal(await warns(() => sql(orm, "SELECT 1")), false);
    assert.equal(await warns(() => client.idempotent("own", { db: db() }).run((_, tx) => book(tx, "own"))), false);
    assert.equal(await warns(() => book(orm, "beside")), true);
    assert.equal(await warns(() => db().transaction((other) => book(other, "other"))), true);
  });

  test("waits for a row and for the pool end, and cost no connection", async (t) => {
    const { db, client } = await openOrm(t, postgres, name, { size: 2 });
    const other = clientOf(t);
    const call = (host, key, options) => host.idempotent(key, { db: db(), ...options });
    const abandon = (key) =>
      assert.rejects(call(other, key).run({ signal: AbortSignal.timeout(100) }, unexpected), { name: "TimeoutError" });
    await call(client, "a").run(async () => {
      await assert.rejects(call(other, "a", { wait: 0 }).run(unexpected), BusyError);
      await call(client, "b").run(() => abandon("c"));
      await abandon("a");
    });
    await call(client, "d").run(() => call(client, "e").run(() => {}));
  });

  test("work that has aborted its transaction releases its locks without waiting for the pool", async (t) => {
    const { db, sql, client } = await openOrm(t, postgres, name, { size: 1 });
    const run = (key) =>
      client.idempotent(key, { db: db() }).run((_, tx) => {
        return client.lock("account").run({ wait: "30s" }, () => sql(tx, "SELECT * FROM missing"));
      });
    await Promise.all(["a", "b", "c"].map((key) => assert.rejects(run(key), /missing/)));
  });

  test("a commit that fails is an error", async (t) => {
    const { db, book, booked, client, database } = await openOrm(t, postgres, name, { size: 1 });
    await database.sql("ALTER TABLE bookings ADD UNIQUE (payment) DEFERRABLE INITIALLY DEFERRED");
    const call = client.idempotent("a", { db: db() });
    await assert.rejects(call.run((_, tx) => book(tx, "twice").then(() => book(tx, "twice"))), (it) => !isMisuse(it));
    await call.run((_, tx) => book(tx, "once"));
    assert.deepEqual(await booked(), ["once"]);
  });
}

export function testOrmsOnce() {
  for (const name of Object.keys(ORMS)) {
    describe(name, () => testOrmOnce(name));
  }

  test("a lock inside work is refused, also through another object on the same pool", async (t) => {
    const copies = {
      prisma: (orm) => fromPrisma(orm.$extends({})),
      drizzle: (orm) => orm.$client,
      knex: (orm) => fromKnex(orm.withUserParams({})),
      kysely: (orm) => fromKysely(orm.withSchema("other")),
    };
    for (const [name, copy] of Object.entries(copies)) {
      const { orm, db, client } = await openOrm(t, postgres, name);
      const inner = () => client.lock("b", { db: copy(orm) }).run(unexpected);
      await assert.rejects(client.lock("a", { db: db() }).run(inner), mistake("LH0571"));
    }
  });

  test("an adapter that breaks its contract never reports a commit", async (t) => {
    const { orm, db, client } = await openOrm(t, postgres, "knex");
    const retrying = (work) => orm.transaction((tx) => work(tx).then(fail)).catch(() => orm.transaction(work));
    const faults = [
      { dialect: "sqlite" },
      { orm: undefined },
      { execute: async () => undefined },
      { transaction: async () => {} },
      { transaction: (work) => work() },
      { transaction: retrying },
    ];
    for (const fault of faults) {
      await assert.rejects(async () => await client.lock("a", { db: { ...db(), ...fault } }).run(() => {}), MISUSE);
    }
  });

  test("Prisma's records and decimals are replayed, also with computed fields", async (t) => {
    const { orm, client } = await openOrm(t, postgres, "prisma");
    const label = { needs: { payment: true }, compute: ({ payment }) => `#${payment}` };
    const call = client.idempotent("pay", { db: fromPrisma(orm.$extends({ result: { bookings: { label } } })) });
    const first = await call.run(async (_, tx) => [
      await tx.bookings.create({ data: { receipt: "r", payment: "p" } }),
      ...(await tx.$queryRaw`SELECT 49.9::numeric AS total`),
    ]);
    assert.deepEqual(first, [{ receipt: "r", payment: "p", label: "#p" }, { total: "49.9" }]);
    assert.deepEqual(await call.run(unexpected), first);
  });

  test("an entity of TypeORM reaches only the first caller, and its work commits once", async (t) => {
    const { DataSource, EntitySchema } = await import("typeorm");
    const database = await postgres(t);
    class Effect {}
    const columns = { step: { type: Number, primary: true } };
    const entities = [new EntitySchema({ name: "Effect", tableName: "effects", target: Effect, columns })];
    const orm = await new DataSource({ type: "postgres", extra: database.settings.login, entities }).initialize();
    t.after(() => orm.destroy());
    const call = clientOf(t).idempotent("pay", { db: fromTypeOrm(orm) });
    assert.ok((await call.run((_, tx) => tx.save(tx.create(Effect, { step: 1 })))) instanceof Effect);
    await assert.rejects(call.run(unexpected), { name: "ResultUnavailableError" });
    assert.deepEqual(await database.sql("SELECT step FROM effects"), [[1]]);
  });

  test("an old Prisma, and Drizzle on a single connection, are refused", async (t) => {
    const { orm: prisma } = await openOrm(t, postgres, "prisma");
    prisma._originalClient._clientVersion = "6.9.0";
    assert.throws(() => fromPrisma(prisma), /or later, not 6\.9\.0/);
    const { drizzle } = await import("drizzle-orm/node-postgres");
    const { Client } = await import("pg");
    assert.throws(() => fromDrizzle(drizzle(new Client())), /works only with a pool/);
  });
}
