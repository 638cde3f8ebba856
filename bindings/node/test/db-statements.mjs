// The work's own transactions on `tx`, and its statements on other connections. `db.test.mjs` runs these.

import assert from "node:assert/strict";
import { test } from "node:test";
import { promisify } from "node:util";

import { addEffect, borrow, countEffects, fail, MISUSE, postgres, stepsOf, unexpected } from "./databases.mjs";
import { clientOf, gate, logged, mistake, until } from "./support.mjs";

/** Each sends a statement as an ORM does. Knex and TypeORM take mysql2's connection with callbacks. */
const ORMS = {
  Drizzle: {
    words: ["begin", "commit", "rollback"],
    send: (tx, sql) => tx.query({ text: sql, sql }, []),
  },
  Knex: {
    words: ["BEGIN;", "COMMIT;", "ROLLBACK"],
    send: (tx, sql) => promisify((tx.execute ? tx.connection : tx).query)({ text: sql, sql }, []),
  },
  TypeORM: {
    words: ["START TRANSACTION", "COMMIT", "ROLLBACK"],
    send: (tx, sql) => tx.query(sql, undefined),
  },
};

async function inTransaction({ words: [begin, commit, rollback], send }, tx, work) {
  await send(tx, begin);
  try {
    await work();
    await send(tx, commit);
  } catch (error) {
    await send(tx, rollback);
    throw error;
  }
}

const swallow = () => {};
const warnings = () => logged.filter((message) => message.includes("writes on another connection"));

export function testStatements(open) {
  test("an ORM's transaction on tx commits only with the work, and its rollback undoes only itself", async (t) => {
    const database = await open(t);
    const client = clientOf(t);
    for (const [name, orm] of Object.entries(ORMS)) {
      const pay = (then) =>
        client.idempotent(name, { db: database.db }).run(async (_, tx) => {
          await addEffect(tx, 1);
          await inTransaction(orm, tx, () => addEffect(tx, 2));
          await assert.rejects(
            inTransaction(orm, tx, () => addEffect(tx, 3).then(() => orm.send(tx, "SELECT nothing"))),
          );
          then?.();
        });
      await assert.rejects(pay(fail), RangeError);
      assert.deepEqual(await stepsOf(database), [], name);
      await pay();
      assert.deepEqual(await stepsOf(database), [1, 2], name);
      await database.sql("DELETE FROM effects");
    }
  });

  test("a statement that no savepoint can stand in for fails the work, even if it is caught", async (t) => {
    const database = await open(t);
    const lock = clientOf(t).lock("stock", { db: database.db });
    const scripts = [
      ["COMMIT"],
      ["/* done */ rollback work -- now"],
      ["BEGIN"],
      ["BEGIN", "COMMIT AND CHAIN"],
      ["START TRANSACTION READ ONLY"],
      ["BEGIN; SELECT ';'; COMMIT"],
      ["BEGIN", "BEGIN", "COMMIT", "ROLLBACK"],
    ];
    if (open === postgres) {
      scripts.push(["CREATE FUNCTION one() RETURNS integer LANGUAGE sql AS $$ SELECT 1 $$; COMMIT"]);
    }
    for (const script of scripts) {
      const running = lock.run(async (_, tx) => {
        await addEffect(tx);
        for (const sql of script) {
          await tx.query(sql).catch(swallow);
        }
      });
      await assert.rejects(running, MISUSE, script.join());
    }
    assert.equal(await countEffects(database), 0);
  });

  test("DDL is rolled back with the work, or refused where it would commit", async (t) => {
    const database = await open(t);
    const lock = clientOf(t).lock("stock", { db: database.db });
    for (const sql of ["CREATE TABLE bookings (id integer)", "TRUNCATE effects"]) {
      const running = lock.run((_, tx) => addEffect(tx).then(() => tx.query(sql)).then(fail));
      await assert.rejects(running, open === postgres ? RangeError : mistake("LH0568"));
      assert.equal(await countEffects(database), 0);
    }
  });

  test("savepoints, overlapping transactions that commit, and words in strings pass", async (t) => {
    const database = await open(t);
    const quoted =
      open === postgres
        ? ["SELECT $x$; COMMIT $x$, E'\\'; COMMIT'", "DO $$ BEGIN NULL; END $$"]
        : ["SELECT '\\'; COMMIT'"];
    const script = [
      "SAVEPOINT a",
      "ROLLBACK TO SAVEPOINT a",
      "ROLLBACK WORK TO a",
      "BEGIN",
      "BEGIN",
      "COMMIT",
      "COMMIT",
    ];
    await clientOf(t)
      .lock("stock", { db: database.db })
      .run(async (_, tx) => {
        for (const sql of [...script, "SELECT 'it''s; COMMIT', CASE WHEN true THEN 1 END -- ; COMMIT", ...quoted]) {
          await tx.query(sql);
        }
        await addEffect(tx);
      });
    assert.equal(await countEffects(database), 1);
  });

  test("work that swallows a deadlock commits nothing afterwards", async (t) => {
    const database = await open(t);
    const { db, sql } = database;
    await sql("INSERT INTO leasehold_fence VALUES ('x', 1), ('y', 1)");
    const client = clientOf(t);
    const locked = [gate(), gate()];
    const pay = (step, names) =>
      client.idempotent(`pay:${step}`, { db }).run(async (_, tx) => {
        const touch = (name) => tx.query(`UPDATE leasehold_fence SET token = 2 WHERE resource = '${name}'`);
        await touch(names[0]).then(locked[step].open);
        await locked[1 - step].passed;
        await touch(names[1]).catch(swallow);
        await addEffect(tx, step);
        return step;
      });
    const outcomes = await Promise.allSettled([pay(0, "xy"), pay(1, "yx")]);
    const paid = outcomes.filter(({ status }) => status === "fulfilled").map(({ value }) => value);
    assert.equal(paid.length, 1);
    assert.deepEqual(await stepsOf(database), paid);
  });

  test("a write on the pool is reported once for each call site, and a read is not", async (t) => {
    const { db } = await open(t);
    const pool = db.promise?.() ?? db;
    const client = clientOf(t);
    const borrowing = async (use) => {
      const connection = await borrow(db);
      await use(connection).finally(() => connection.release());
    };
    const read = (connection) => connection.query("WITH a AS (SELECT 'INSERT' AS updated) SELECT * FROM a");
    // The name tells this test's warnings from those of the other databases.
    const name = `work${Math.random()}`;
    const run = (work) => client.lock("stock", { db }).run(Object.defineProperty(work, "name", { value: name }));
    const own = () => warnings().filter((message) => message.includes(name));
    await run(async (_, tx) => {
      await read(pool);
      await borrowing(read);
      await addEffect(tx);
      await client.idempotent("nested", { db }).run((_, tx) => addEffect(tx));
    });
    await addEffect(pool);
    assert.deepEqual(own(), []);
    for (let repeat = 0; repeat < 2; repeat++) {
      await run(() => addEffect(pool));
      await run(() => borrowing(addEffect));
      assert.equal(own().length, 2);
    }
    assert.match(own()[0], /db-statements\.mjs.*send it on tx/);
  });
}

export function testStatementsOnce() {
  test("a call that an ORM's rollback has undone is not done, and the rest commits", async (t) => {
    const database = await postgres(t);
    const client = clientOf(t);
    const call = (db, step) => client.idempotent("pay", { db }).run((_, tx) => addEffect(tx, step).then(() => step));
    await client.lock("batch", { db: database.db }).run(async (_, tx) => {
      await addEffect(tx, 1);
      await assert.rejects(
        inTransaction(ORMS.Drizzle, tx, () => call(tx, 2).then(fail)),
        RangeError,
      );
    });
    assert.equal(await call(database.db, 3), 3);
    assert.deepEqual(await stepsOf(database), [1, 3]);
  });

  test("a write on the pool is reported while it still waits for a connection", async (t) => {
    const { db } = await postgres(t, { max: 1 });
    let writing;
    await clientOf(t)
      .idempotent("pay", { db })
      .run(async function starving() {
        writing = addEffect(db);
        await until(() => warnings().some((message) => message.includes("starving")));
      });
    await writing;
  });

  test("a nested call with its own transaction that writes on the outer tx is reported", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    await client.lock("batch", { db }).run((_, tx) => {
      const misplaced = () => addEffect(tx).then(swallow);
      return client.idempotent("pay", { db }).run(misplaced);
    });
    assert.ok(warnings().some((message) => message.includes("misplaced")));
    await client.idempotent("pay", { db }).run(unexpected);
  });
}
