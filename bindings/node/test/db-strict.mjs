// Mistakes in work with `db`, and the warnings that `strict` turns into a rollback. `db.test.mjs` runs these.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { fromKysely, fromPrisma } from "leasehold";

import { addEffect, countEffects, postgres, stepsOf, unexpected } from "./databases.mjs";
import { openOrm } from "./db-orms.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, mistake, runScript, strictClientOf } from "./support.mjs";

const swallow = () => {};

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
  test("strict refuses a write beside tx, but no read", async (t) => {
    const { orm, db, sql, book, booked, nest } = await openOrm(t, postgres, name);
    const lock = strictClientOf(t).lock("a", { db: db() });
    const read = (connection) => sql(connection, "SELECT * FROM bookings");
    const beside = (_, tx) => book(tx, "inside").then(async () => await book(orm, "beside")).catch(swallow);
    await assert.rejects(lock.run(beside), mistake("LH0561"));
    await lock.run(async (_, tx) => {
      await read(orm);
      await read(tx);
      await nest(tx, (inner) => book(inner, "harmless"));
    });
    assert.deepEqual(await booked(), ["harmless"]);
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

  test("a write that an extension or a batch takes out of tx fails the work, even if that is caught", async (t) => {
    const { orm, book, booked, client } = await openOrm(t, postgres, "prisma");
    const secured = fromPrisma(orm.$extends({ query: { $allModels: { $allOperations: inBatch(orm) } } }));
    const works = [
      [secured, (_, tx) => book(tx, "extension")],
      // Only a client without extensions moves this batch.
      [fromPrisma(orm.$parent), (_, tx) => tx.$transaction([tx.bookings.count(), book(tx, "batch")], LIMITS)],
    ];
    for (const [db, work] of works) {
      const swallowing = (lease, tx) => book(tx, "first").then(() => work(lease, tx)).catch(swallow);
      await assert.rejects(client.lock("b", { db }).run(swallowing), mistake("LH0575"));
    }
    assert.deepEqual(await booked(), []);
  });

  test("an extension that stays in tx works, and one that moves every query is refused", async (t) => {
    const { orm, book, booked } = await openOrm(t, postgres, "prisma");
    const call = (extension) => {
      const db = fromPrisma(orm.$extends({ query: { $allOperations: extension } }));
      return clientOf(t).idempotent("pay", { db });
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
  describe("Prisma's batches", testPrisma);

  test("strict rolls back a result that a repeat would not get", async (t) => {
    class Payment {
      id = 1;
    }
    const database = await postgres(t);
    const call = strictClientOf(t).idempotent("pay", { db: database.db });
    const pay = (result) => call.run((_, tx) => addEffect(tx).then(() => result));
    for (const result of [{ id: 1n }, new Map(), [new Payment()]]) {
      await assert.rejects(pay(result), mistake("LH0521"));
    }
    await assert.rejects(pay("x".repeat(100_000)), mistake("LH0522"));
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

  test("an ORM that lacks a hook runs no work", async (t) => {
    const { orm, client } = await openOrm(t, postgres, "kysely");
    // The connections of this imagined version have no `streamQuery`.
    await orm.getExecutor().provideConnection(async (connection) => void (connection.streamQuery = undefined));
    const refusal = { ...mistake("LH0576"), message: /streamQuery/ };
    await assert.rejects(client.lock("a", { db: fromKysely(orm) }).run(unexpected), refusal);
  });

  test("the variable makes a client with a URL strict, unless the option is given", async (t) => {
    const { settings } = await postgres(t);
    const script = `
      import pg from "pg";
      const db = new pg.Pool({ ...${JSON.stringify(settings.login)}, allowExitOnIdle: true });
      for (const options of [{}, { strict: false }]) {
        const call = connect("memory:", options).idempotent("pay", { db });
        console.log(await call.run(() => 17n).catch((error) => error.code));
      }`;
    const { stdout } = await runScript(script, { env: { LEASEHOLD_STRICT: "1" } });
    assert.equal(stdout, "LH0521\n17n\n");
  });
}
