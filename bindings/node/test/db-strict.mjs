// Mistakes in work with `db`: each warns, and under `strict` rolls the work back. `db.test.mjs` runs these.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, test } from "node:test";

import { fromKysely, fromPrisma } from "leasehold";
import limitTo from "p-limit";

import { addEffect, countEffects, fail, postgres, stepsOf, unexpected } from "./databases.mjs";
import { openOrm } from "./db-orms.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, gate, isFree, mistake, named, strictClientOf, warningsOf } from "./support.mjs";

const swallow = () => {};
/** Returns the codes of the warnings that Leasehold logs about one function or name while `action` runs. */
async function codesAbout(subject, action) {
  const warnings = (await warningsOf(action)).filter((message) => message.includes(subject));
  return warnings.map((message) => /LH05\d\d/.exec(message)?.[0]);
}

/** Runs work under a lock with `db`, and returns the codes of its warnings. */
function codesOf(client, db, work) {
  const name = randomUUID();
  return codesAbout(name, () => client.lock("a", { db }).run(named(name, work)));
}

export function testStrictDriver(open) {
  test("strict refuses a write on the pool every time, and the work cannot swallow that", async (t) => {
    const database = await open(t);
    const pool = database.db.promise?.() ?? database.db;
    const call = strictClientOf(t).idempotent("pay", { db: database.db });
    const swallowing = async (_, tx) => {
      await addEffect(tx);
      await assert.rejects(async () => await addEffect(pool), mistake("LH0561"));
    };
    await assert.rejects(call.run(swallowing), mistake("LH0561"));
    await assert.rejects(call.run(swallowing), mistake("LH0561"));
    assert.equal(await countEffects(database), 0);
  });

  test("a table that a lock's work reads on the pool and then writes is reported", async (t) => {
    const database = await open(t);
    const { db } = database;
    const pool = db.promise?.() ?? db;
    const readThenWrite = (table) => (_, tx) => pool.query(`SELECT * FROM ${table}`).then(() => addEffect(tx));
    assert.deepEqual(await codesOf(clientOf(t), db, readThenWrite("effects")), ["LH0548"]);
    await database.sql("CREATE TABLE bookings (id integer)");
    await database.sql("DELETE FROM leasehold_fence");
    const lock = strictClientOf(t).lock("b", { db });
    await lock.run(readThenWrite("bookings"));
    await assert.rejects(lock.run(readThenWrite("effects")), mistake("LH0548"));
    assert.equal(await countEffects(database), 2);
  });

  test("two locks inside a call see what was committed while they waited", async (t) => {
    const database = await open(t);
    const { db, rowsOf } = database;
    await database.sql("INSERT INTO effects VALUES (0)");
    const client = strictClientOf(t);
    const add = async (_, tx) => {
      const [[step]] = await rowsOf(tx, "SELECT step FROM effects");
      await tx.query(`UPDATE effects SET step = ${step + 1}`);
    };
    await client.idempotent("pay", { db }).run((_, tx) =>
      client.lock("a", { db: tx }).run(async () => {
        await database.sql("UPDATE effects SET step = 1");
        await database.sql("INSERT INTO leasehold_fence VALUES ('b', 1)");
        await client.lock("b", { db: tx }).run(add);
      }),
    );
    assert.deepEqual(await stepsOf(database), [2]);
  });
}

function testOrm(name) {
  test("strict refuses a write beside tx, and a write after a read there, but nothing harmless", async (t) => {
    const { orm, db, sql, book, booked, nest } = await openOrm(t, postgres, name);
    const lock = strictClientOf(t).lock("a", { db: db() });
    const read = (connection) => sql(connection, "SELECT * FROM bookings");
    const beside = (_, tx) => book(tx, "inside").then(async () => await book(orm, "beside")).catch(swallow);
    await assert.rejects(lock.run(beside), mistake("LH0561"));
    const stale = (_, tx) => read(orm).then(() => book(tx, "stale")).catch(swallow);
    await assert.rejects(lock.run(stale), mistake("LH0548"));
    await lock.run(async (_, tx) => {
      await sql(orm, "SELECT * FROM effects");
      await read(tx);
      await nest(tx, (inner) => book(inner, "harmless"));
    });
    assert.deepEqual(await booked(), ["harmless"]);
  });
}

function testJoins() {
  /** Request A uses a shared limiter, which then starts request B's booking in A's context. A fails afterwards. */
  async function shareLimiter(client, db, name) {
    const limit = limitTo(1);
    const [queued, limited] = [gate(), gate()];
    const paying = client.idempotent("pay", { db }).run(async () => {
      await limit(() => (limited.open(), queued.passed));
      await booking.catch(swallow);
      fail();
    });
    await limited.passed;
    const booking = limit(() => client.lock(name, { db }).run((_, tx) => addEffect(tx).then(() => "booked")));
    await new Promise(setImmediate);
    queued.open();
    await assert.rejects(paying, RangeError);
    return await booking;
  }

  test("a rollback that undoes an inferred join is reported, and strict refuses that join", async (t) => {
    const database = await postgres(t);
    const name = randomUUID();
    const book = async () => assert.equal(await shareLimiter(clientOf(t), database.db, name), "booked");
    assert.deepEqual(await codesAbout(name, book), ["LH0572"]);
    await assert.rejects(shareLimiter(strictClientOf(t), database.db, name), mistake("LH0571"));
    assert.equal(await countEffects(database), 0);
  });

  test("a join that commits, one that fails by itself and one with tx get no warning", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const name = randomUUID();
    const codes = await codesAbout(name, async () => {
      await client.lock("a", { db }).run(() => client.lock(name, { db }).run(swallow));
      await assert.rejects(client.lock("a", { db }).run(() => client.lock(name, { db }).run(fail)), RangeError);
      const undone = (_, tx) => client.lock(name, { db: tx }).run(swallow).then(fail);
      await assert.rejects(client.lock("a", { db }).run(undone), RangeError);
    });
    assert.deepEqual(codes, []);
  });

  test("strict refuses a lock without db inside work, and one that is left over from failed work", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = strictClientOf(t);
    const withoutDb = (_, tx) => client.lock("a").run(() => addEffect(tx).then(swallow));
    await assert.rejects(client.idempotent("plain", { db }).run(withoutDb), mistake("LH0543"));
    const failed = gate();
    let late;
    const paying = client.idempotent("pay", { db }).run(() => {
      late = assert.rejects(failed.passed.then(() => client.lock("a", { db }).run(unexpected)), mistake("LH0565"));
      fail();
    });
    await assert.rejects(paying, RangeError);
    failed.open();
    await late;
    assert.equal(await countEffects(database), 0);
    assert.ok(await isFree(client, "a"));
  });
}

/** The client of these tests has limits of 1 ms. */
const LIMITS = { maxWait: 60_000, timeout: 60_000 };

function testPrisma() {
  /** Wraps each query in a batch, as Prisma's own example of row-level security does. */
  const inBatch = (orm) => async ({ args, query }) => {
    const setTenant = orm.$executeRaw`SELECT set_config('app.tenant', 'b', true)`;
    const [, result] = await orm.$transaction([setTenant, query(args)], LIMITS);
    return result;
  };

  test("a write that an extension or a batch takes out of tx is reported, and strict does not send it", async (t) => {
    const { orm, book, booked, client } = await openOrm(t, postgres, "prisma");
    const secured = fromPrisma(orm.$extends({ query: { $allModels: { $allOperations: inBatch(orm) } } }));
    const works = [
      [secured, (_, tx) => book(tx, "extension")],
      // Only a client without extensions moves this batch.
      [fromPrisma(orm.$parent), (_, tx) => tx.$transaction([tx.bookings.count(), book(tx, "batch")], LIMITS)],
    ];
    const strict = strictClientOf(t);
    for (const [db, work] of works) {
      await assert.rejects(strict.lock("b", { db }).run(work), mistake("LH0575"));
    }
    assert.deepEqual(await booked(), []);
    for (const [db, work] of works) {
      assert.ok((await codesOf(client, db, (...args) => work(...args))).includes("LH0575"));
    }
    assert.deepEqual(await booked(), ["batch", "extension"]);
  });

  test("an extension that stays in tx gets no warning, and strict refuses one that moves every query", async (t) => {
    const { orm, book, booked } = await openOrm(t, postgres, "prisma");
    const call = (extension) => {
      const db = fromPrisma(orm.$extends({ query: { $allOperations: extension } }));
      return strictClientOf(t).idempotent("pay", { db });
    };
    await assert.rejects(call(inBatch(orm)).run((_, tx) => book(tx, "moved")), mistake("LH0575"));
    await call(({ args, query }) => query(args)).run((_, tx) => tx.$transaction([book(tx, "kept")], LIMITS));
    assert.deepEqual(await booked(), ["kept"]);
  });
}

export function testStrictOnce() {
  for (const name of Object.keys(ORMS)) {
    describe(name, () => testOrm(name));
  }
  describe("joins", testJoins);
  describe("Prisma's batches", testPrisma);

  test("strict rolls back a result that a repeat would not get", async (t) => {
    class Payment {
      id = 1;
    }
    const database = await postgres(t);
    const call = strictClientOf(t).idempotent("pay", { db: database.db });
    const pay = (result) => call.run((_, tx) => addEffect(tx).then(() => result));
    const results = { LH0521: { id: 1n }, LH0522: "x".repeat(100_000), LH0523: new Map(), LH0525: [new Payment()] };
    for (const [code, result] of Object.entries(results)) {
      await assert.rejects(pay(result), mistake(code));
    }
    assert.deepEqual(await pay({ at: new Date(0) }), { at: "1970-01-01T00:00:00.000Z" });
    assert.equal(await countEffects(database), 1);
  });

  test("the result of an inner call stops the outer commit, although its error is caught", async (t) => {
    const database = await postgres(t);
    const client = strictClientOf(t);
    const paying = client.idempotent("outer", { db: database.db }).run(async (_, tx) => {
      await addEffect(tx);
      const inner = client.idempotent("inner", { db: tx }).run(() => "x".repeat(100_000));
      await assert.rejects(inner, mistake("LH0522"));
    });
    await assert.rejects(paying, mistake("LH0522"));
    assert.equal(await countEffects(database), 0);
  });

  test("an ORM that lacks a hook is reported, and strict runs no work on it", async (t) => {
    const { orm, book, booked, client } = await openOrm(t, postgres, "kysely");
    // The connections of this imagined version have no `streamQuery`.
    await orm.getExecutor().provideConnection(async (connection) => void (connection.streamQuery = undefined));
    const db = fromKysely(orm);
    const pay = () => client.lock("a", { db }).run((_, tx) => book(tx, "paid"));
    assert.deepEqual(await codesAbout("streamQuery", pay), ["LH0576"]);
    await assert.rejects(strictClientOf(t).lock("b", { db }).run(unexpected), mistake("LH0576"));
    assert.deepEqual(await booked(), ["paid"]);
  });

  test("one table of keys for two schemas is reported, unless the key names the tenant", async (t) => {
    const { db, sql, settings } = await postgres(t, { max: 1 });
    const client = strictClientOf(t);
    const tenants = [`${settings.schema}_a`, `${settings.schema}_b`];
    const work = () => "receipt";
    const pay = async (tenant, key) => {
      await db.query(`SET search_path = ${tenant}, ${settings.schema}`);
      return await client.idempotent(key, { db }).run(work);
    };
    await sql(tenants.map((tenant) => `CREATE SCHEMA ${tenant}`).join(";"));
    try {
      for (const tenant of tenants) {
        assert.equal(await pay(tenant, `pay:${tenant}:1`), "receipt");
      }
      await assert.rejects(pay(tenants[0], "pay:2").then(() => pay(tenants[1], "pay:2")), mistake("LH0507"));
    } finally {
      await sql(`DROP SCHEMA ${tenants.join()}`);
    }
  });
}
