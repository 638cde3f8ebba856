// The option `db`: the scenarios of every binding, and what only Node.js and its drivers can get wrong.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  BusyError,
  ConfigError,
  doneTable,
  FingerprintMismatchError,
  LeaseLostError,
  ResultUnavailableError,
  StaleTokenError,
  StoreError,
  sweep,
} from "leasehold";
import mysql from "mysql2";
import pg from "pg";

import { addEffect, countEffects, DATABASES, fail, MISUSE, postgres, stepsOf, unexpected } from "./databases.mjs";
import { testContexts } from "./db-contexts.mjs";
import { testNesting, testNestingOnce } from "./db-nesting.mjs";
import { testOrms, testOrmsOnce } from "./db-orms.mjs";
import { testPlainDriver, testPlainOnce, testPlainOrms } from "./db-plain.mjs";
import { testStatements, testStatementsOnce } from "./db-statements.mjs";
import { testStrictDriver, testStrictOnce } from "./db-strict.mjs";
import { testJobRows, testTenants, withEffects } from "./db-tenants.mjs";
import {
  breakLease,
  clientOf,
  isFree,
  PACKAGE,
  REDIS,
  relayTo,
  SHORT,
  temporaryDirectory,
  uniqueName,
  until,
  untilAborted,
} from "./support.mjs";

const SCENARIOS = JSON.parse(readFileSync(join(PACKAGE, "../../testing/scenarios/db.json"), "utf8"));
const ERRORS = {
  thrown: RangeError,
  lost: LeaseLostError,
  stale: (error) => error instanceof StaleTokenError && error.code === "LH0061",
  config: (error) => error instanceof ConfigError && error.code === "LH0062",
  mismatch: FingerprintMismatchError,
};

/** Plays the steps of one scenario. */
class Scene {
  #t;
  #database;
  #store;
  #client;
  #lastResult;

  constructor(t, database) {
    this.#t = t;
    this.#database = database;
    this.#useNewStore();
  }

  async play(step, index) {
    const { db, sql } = this.#database;
    // The holder learns of a break at its next renewal.
    const ttl = step.work === "lose_lease" ? SHORT : undefined;
    const call = this.#client.idempotent("pay", { db, ...(step.fingerprint && { fingerprint: step.fingerprint }) });
    const job = this.#client.job("report", { db, key: "k", ttl });
    const actions = {
      call: () => this.#expect(step, index, call),
      job: () => this.#expect(step, index, job),
      lock: () => this.#expect(step, index, this.#client.lock("stock", { db, ttl })),
      forget_call: () => call.forget(),
      forget_job: () => job.forget(),
      lose_store: () => this.#useNewStore(),
      sql: () => sql(step.sql),
      sweep: async () => assert.equal(await sweep(db), step.swept),
    };
    await actions[step.do]();
  }

  #useNewStore() {
    this.#store = `sqlite:${join(temporaryDirectory(this.#t), "locks.db")}`;
    this.#client = clientOf(this.#t, this.#store);
  }

  async #work(kind, index, lease, tx) {
    await addEffect(tx, index);
    if (kind === "throw") {
      throw new RangeError();
    }
    if (kind === "lose_lease") {
      await breakLease(this.#store, lease);
      await untilAborted(lease.signal);
    }
    return index;
  }

  async #expect(step, index, runner) {
    const work = this.#t.mock.fn((lease, tx) => this.#work(step.work, index, lease, tx));
    const running = runner.run(work);
    if (step.expect === "ran") {
      assert.deepEqual(await running, step.do === "job" ? { ran: true, value: index } : index);
      this.#lastResult = step.do === "call" ? index : this.#lastResult;
    } else if (step.expect === "done") {
      const result = await running;
      assert.equal(step.do === "job" ? result.reason : result, step.do === "job" ? "done" : this.#lastResult);
    } else {
      await assert.rejects(running, ERRORS[step.expect]);
    }
    assert.equal(work.mock.callCount(), ["ran", "thrown", "lost"].includes(step.expect) ? 1 : 0, `step ${index}`);
    assert.equal(await countEffects(this.#database), step.effects, `step ${index}`);
  }
}

/** Starts work that holds its transaction open until `finish` is called. */
async function holdOpen(runner) {
  let finish;
  const running = runner.run(async (_, tx) => {
    await addEffect(tx);
    return new Promise((resolve) => (finish = resolve));
  });
  await Promise.race([running, until(() => finish)]);
  return (value) => {
    finish(value);
    return running;
  };
}

function testDriver(open) {
  for (const { name, steps } of SCENARIOS) {
    test(name, async (t) => {
      const scene = new Scene(t, await open(t));
      for (const [index, step] of steps.entries()) {
        await scene.play(step, index);
      }
    });
  }

  for (const resource of ["shop:stock", "stock"]) {
    test(`in a namespace, a newer token in the fence ${resource} stops the work`, async (t) => {
      const { db, sql } = await open(t);
      await sql(`INSERT INTO leasehold_fence VALUES ('${resource}', ${Number.MAX_SAFE_INTEGER})`);
      const client = clientOf(t, "memory:", { namespace: "shop" });
      await assert.rejects(client.lock("stock", { db }).run(unexpected), ERRORS.stale);
      await assert.rejects(client.job("stock", { db }).run(unexpected), ERRORS.stale);
    });
  }

  test("callers that share no lock store, and outnumber the pool, commit once", async (t) => {
    const database = await open(t);
    const pay = (_, caller) =>
      clientOf(t)
        .idempotent("pay", { db: database.db })
        .run((_, tx) => addEffect(tx).then(() => caller));
    assert.equal(new Set(await Promise.all(Array.from({ length: 8 }, pay))).size, 1);
    assert.equal(await countEffects(database), 1);
  });

  test("a result is replayed whole from its row, however the application reads rows", async (t) => {
    const garble = () => "garbled";
    const options =
      open === postgres ? { types: { getTypeParser: () => garble } } : { typeCast: garble, nestTables: true };
    const { db } = await open(t, options);
    const value = { text: "é💶 \\ ' \" ? $1 \0".repeat(1000) };
    assert.deepEqual(
      await clientOf(t)
        .idempotent("zahlung:é", { db })
        .run(() => value),
      value,
    );
    assert.deepEqual(await clientOf(t).idempotent("zahlung:é", { db }).run(unexpected), value);
  });

  test("a result without JSON still commits once", async (t) => {
    const database = await open(t);
    const call = () => clientOf(t).idempotent("pay", { db: database.db });
    assert.equal(await call().run((_, tx) => addEffect(tx).then(() => 17n)), 17n);
    await assert.rejects(call().run(unexpected), ResultUnavailableError);
    assert.equal(await countEffects(database), 1);
  });

  test("a connection that the server ends fails the call, and not the process", async (t) => {
    const database = await open(t);
    const call = clientOf(t).idempotent("pay", { db: database.db });
    const cutOff = call.run(async (_, tx) => {
      await addEffect(tx);
      // Listening for `error` would hide the crash.
      const socket = tx.connection.stream;
      const closed = new Promise((resolve) => socket.on("close", resolve));
      await database.terminate(await database.sessionOf(tx));
      await closed;
    });
    await assert.rejects(cutOff);
    await call.run((_, tx) => addEffect(tx));
    assert.equal(await countEffects(database), 1);
  });

  test("maxIdle ends an idle transaction, and the error names it", async (t) => {
    const database = await open(t);
    const idle = (ending) => async (_, tx) => {
      const closed = new Promise((resolve) => tx.connection.stream.on("close", resolve));
      await Promise.all([closed, sleep(SHORT + 100)]);
      return ending(tx);
    };
    const runs = [() => {}, addEffect].map((ending, index) => {
      const call = clientOf(t).idempotent(`pay:${index}`, { db: database.db, maxIdle: SHORT });
      return assert.rejects(call.run(idle(ending)), /max_?idle/i);
    });
    await Promise.all(runs);
    assert.deepEqual(await database.sql("SELECT name FROM leasehold_done"), []);
  });

  test("work that outlasts atMost commits once, and a retry waits for its transaction", async (t) => {
    const database = await open(t);
    const client = clientOf(t);
    let retry;
    const late = await client.idempotent("pay", { db: database.db, atMost: "1s" }).run(async ({ signal }, tx) => {
      await untilAborted(signal);
      retry = client.idempotent("pay", { db: database.db }).run(unexpected);
      await addEffect(tx);
      return "late";
    });
    assert.deepEqual([late, await retry, await countEffects(database)], ["late", "late", 1]);
  });

  test("an open transaction makes its successor busy, and a signal ends that wait", async (t) => {
    const database = await open(t);
    const lock = () => clientOf(t).lock("stock", { db: database.db });
    const finish = await holdOpen(lock());
    try {
      await assert.rejects(lock().run({ wait: "1s" }, unexpected), BusyError);
      await assert.rejects(lock().run({ wait: "1h", signal: AbortSignal.timeout(500) }, unexpected), {
        name: "TimeoutError",
      });
    } finally {
      await finish();
    }
    assert.equal(await countEffects(database), 1);
  });

  test("the work can neither give its connection back, nor use it afterwards", async (t) => {
    const database = await open(t);
    let kept;
    const failing = clientOf(t)
      .lock("stock", { db: database.db })
      .run(async (_, tx) => {
        kept = tx;
        await addEffect(tx);
        tx.release();
      });
    await assert.rejects(failing, { ...MISUSE, message: /release\(\)/ });
    assert.throws(() => addEffect(kept), { ...MISUSE, message: /has ended/ });
    assert.equal(await countEffects(database), 0);
  });

  test("the pool gets its connection back as it was", async (t) => {
    const { db, stateOf } = await open(t);
    const before = await stateOf(db);
    const lock = clientOf(t).lock("stock", { db });
    await lock.run(() => {});
    await assert.rejects(lock.run(unexpected), assert.AssertionError);
    const call = clientOf(t).idempotent("pay", { db });
    await call.run(() => 1);
    await call.run(unexpected);
    await call.forget();
    assert.deepEqual(await stateOf(db), before);
  });

  test("a payment that a restore has removed from the database is booked again, once", async (t) => {
    const database = await open(t);
    const call = clientOf(t).idempotent("pay", { db: database.db });
    const pay = (step) => call.run((_, tx) => addEffect(tx, step).then(() => step));
    await pay(1);
    await database.sql("DELETE FROM effects");
    await database.sql("DELETE FROM leasehold_done");
    const receipts = await Promise.all([2, 3, 4, 5].map(pay));
    assert.deepEqual([...new Set(receipts)], await stepsOf(database));
  });

  test("forget needs no marker, and with tx it commits only with that transaction", async (t) => {
    const { db } = await open(t);
    const call = (db) => clientOf(t).idempotent("pay", { db });
    const forgetIn = (then) =>
      clientOf(t)
        .lock("batch", { db })
        .run((_, tx) => call(tx).forget().then(then));
    await call(db).run(() => 1);
    assert.deepEqual([await call(db).forget(), await call(db).forget()], [true, false]);
    assert.equal(await call(db).run(() => 2), 2);
    await assert.rejects(forgetIn(fail), RangeError);
    assert.equal(await call(db).run(unexpected), 2);
    assert.equal(await forgetIn(), true);
    assert.equal(await call(db).run(() => 3), 3);
  });

  test("the signals of the work and of a lock that has joined it abort when the connection dies", async (t) => {
    const database = await open(t);
    const { db } = database;
    const client = clientOf(t);
    const paying = client.idempotent("pay", { db }).run((call, tx) => {
      const cutOff = async (...leases) => {
        await database.terminate(await database.sessionOf(tx));
        await Promise.all(leases.map(({ signal }) => untilAborted(signal)));
      };
      return client.lock("a", { db: tx }).run((joined) => cutOff(call, joined));
    });
    await assert.rejects(paying);
    await until(() => isFree(client, "a"));
  });

  testJobRows(withEffects(open));
  testNesting(open);
  testPlainDriver(open);
  testStatements(open);
  testStrictDriver(open);
}

function testPackage() {
  test("a call is remembered for ever only with db, and shows its note", async (t) => {
    const { db, sql } = await postgres(t);
    const client = clientOf(t);
    const call = client.idempotent("pay", { db, remember: " Forever ", note: "request 7" });
    assert.equal(await call.run(async (lease) => (await client.inspect(lease.name)).holders[0].note), "request 7");
    const [[expiry]] = await sql("SELECT expires_ms FROM leasehold_done");
    assert.ok(new Date(Number(expiry)).getFullYear() > new Date().getFullYear() + 40);
    await assert.rejects(client.idempotent("other", { remember: "forever" }).run(unexpected), ConfigError);
    assert.throws(() => client.job("job", { db, key: "k", remember: "forever" }), TypeError);
  });

  test("a set of locks fences each name", async (t) => {
    const { db, sql } = await postgres(t);
    const tokens = await clientOf(t)
      .lock(["b", "a"], { db })
      .run((lease) => lease.tokens);
    const rows = await sql("SELECT * FROM leasehold_fence");
    assert.deepEqual(new Map(rows.map(([name, token]) => [name, Number(token)])), tokens);
  });

  test("work that swallows a failed statement is not done", async (t) => {
    const database = await postgres(t);
    const call = clientOf(t).idempotent("pay", { db: database.db });
    await assert.rejects(call.run((_, tx) => addEffect(tx).then(() => tx.query("SELECT 1 / 0").catch(() => {}))));
    await call.run((_, tx) => addEffect(tx));
    assert.equal(await countEffects(database), 1);
  });

  test("a lock store that fails after the commit does not fail the call", async (t) => {
    const database = await postgres(t);
    const { url, cut } = await relayTo(t, REDIS);
    const lock = clientOf(t, url, { timeout: "2s" }).lock(uniqueName(), { db: database.db });
    assert.equal(await lock.run((_, tx) => addEffect(tx).then(() => (cut(), "shipped"))), "shipped");
    assert.equal(await countEffects(database), 1);
  });

  test("tenants with a table each and the same key have their own results, and forget only their own", async (t) => {
    const client = clientOf(t);
    const tenants = [await postgres(t), await postgres(t)];
    const [first, second] = tenants.map(({ db }) => client.idempotent("pay:17", { db }));
    assert.deepEqual([await first.run(() => "first"), await second.run(() => "second")], ["first", "second"]);
    assert.deepEqual([await first.run(unexpected), await second.run(unexpected)], ["first", "second"]);
    assert.equal(await first.forget(), true);
    assert.deepEqual([await second.run(unexpected), await first.run(() => "again")], ["second", "again"]);
  });

  test("while the lock store is down, a finished call is replayed from its row, and another fails", async (t) => {
    const { db } = await postgres(t);
    const { url, cut } = await relayTo(t, REDIS);
    const client = clientOf(t, url, { timeout: "3s", namespace: uniqueName() });
    const pay = (key, db, work) => client.idempotent(key, { db }).run(work);
    await pay("paid", db, () => 1);
    cut();
    const joined = clientOf(t)
      .lock("batch", { db })
      .run((_, tx) => pay("paid", tx, unexpected));
    const refused = assert.rejects(pay("new", db, unexpected), StoreError);
    assert.deepEqual(await Promise.all([pay("paid", db, unexpected), joined, refused]), [1, 1, undefined]);
  });

  test("a job whose lock store dies just before the commit does not wait for its standby to end", async (t) => {
    const database = await postgres(t);
    const { url, cut } = await relayTo(t, REDIS);
    const options = { db: database.db, key: "k", ttl: "10m", standby: "1h" };
    const job = clientOf(t, url, { timeout: "3s" }).job(uniqueName(), options);
    const outcome = job.run((_, tx) => addEffect(tx).then(cut));
    let hasReturned = false;
    await Promise.all([outcome.then(() => (hasReturned = true)), until(() => hasReturned)]);
    assert.equal(await countEffects(database), 1);
  });

  test("calls with different keys do not conflict at SERIALIZABLE", async (t) => {
    const onConnect = (connection) => connection.query("SET default_transaction_isolation = serializable");
    const database = await postgres(t, { max: 8, onConnect });
    const client = clientOf(t);
    let inside = 0;
    const work = (_, tx) => addEffect(tx, inside++).then(() => until(() => inside === 8));
    await Promise.all(
      Array.from({ length: 8 }, (_, key) => client.idempotent(`pay:${key}`, { db: database.db }).run(work)),
    );
    assert.equal(await countEffects(database), 8);
  });

  test("a signal ends the wait for a connection", async (t) => {
    const { db } = await postgres(t, { max: 1 });
    const client = clientOf(t);
    const finish = await holdOpen(client.lock("stock", { db }));
    const caller = new AbortController();
    const waiting = client.lock("other", { db }).run({ signal: caller.signal }, unexpected);
    await until(() => db.waitingCount === 1);
    caller.abort();
    await assert.rejects(waiting, { name: "AbortError" });
    assert.ok(await isFree(client, "other"));
    await finish();
    await until(() => db.idleCount === 1);
  });

  test("a job whose signal aborts rolls back", async (t) => {
    const database = await postgres(t);
    const caller = new AbortController();
    const job = clientOf(t).job("report", { db: database.db, key: "k" });
    const aborted = job.run({ signal: caller.signal }, (_, tx) => addEffect(tx).then(() => caller.abort()));
    await assert.rejects(aborted, { name: "AbortError" });
    assert.equal(await countEffects(database), 0);
  });

  test("schedules that share no lock store commit each period once", async (t) => {
    const { db, sql } = await postgres(t);
    const work = (run, tx) => addEffect(tx, (run.periodStart.getTime() / 1000) % 1e6);
    const start = () => clientOf(t).job("report", { db, period: "* * * * * *", remember: "1h" }).schedule(work);
    const schedules = [await start(), await start()];
    await until(async () => (await sql("SELECT DISTINCT step FROM effects")).length >= 3);
    await Promise.all(schedules.map((schedule) => schedule.stop()));
    assert.deepEqual(await sql("SELECT step FROM effects GROUP BY step HAVING count(*) > 1"), []);
  });

  test("a schedule goes on after it has abandoned a run whose statement hangs", async (t) => {
    const database = await postgres(t);
    let runs = 0;
    const schedule = await clientOf(t)
      .job("report", { db: database.db, period: "* * * * * *", atMost: "3s" })
      .schedule(async (_, tx) => {
        await addEffect(tx, ++runs);
        if (runs === 1) {
          await tx.query("SET client_connection_check_interval = 100; SELECT pg_sleep(3600)");
        }
      });
    await until(() => countEffects(database));
    await schedule.stop();
    assert.deepEqual(await database.sql("SELECT step FROM effects WHERE step = 1"), []);
  });

  test("what db cannot do is refused before any work, with the fix", async (t) => {
    const client = clientOf(t);
    const { db } = await postgres(t);
    const lent = await db.connect();
    lent.release();
    for (const other of [new pg.Client(), lent, mysql.createPoolCluster(), "postgres://db-1", {}, null]) {
      const refusal = { ...MISUSE, hint: /new pg\.Pool/ };
      for (const method of ["lock", "job", "idempotent"]) {
        assert.throws(() => client[method]("name", { db: other }), refusal);
      }
      await assert.rejects(sweep(other), refusal);
    }
    assert.throws(() => client.semaphore("name", 2, { db }), { ...MISUSE, hint: /use lock\(\)/ });
    assert.throws(() => client.readWriteLock("name", { db }), { ...MISUSE, hint: /use lock\(\)/ });
    assert.throws(() => client.lock("name", { maxIdle: "1m" }), { ...MISUSE, hint: /add db/ });
    await assert.rejects(client.lock("name", { db }).acquire(), { ...MISUSE, hint: /use run\(\)/ });
    await assert.rejects(client.lock("name").run({ db }, unexpected), /pass it to lock\(\)/);
    await assert.rejects(client.job("name", { db, key: "k", after: "start" }).run(unexpected), MISUSE);
    assert.throws(() => doneTable("oracle"), /"postgres" or "mysql"/);
  });
}

describe("db", { concurrency: true }, () => {
  for (const [name, open] of Object.entries(DATABASES)) {
    describe(name, { concurrency: 1 }, () => testDriver(open));
  }
  describe("on any database", { concurrency: 1 }, testPackage);
  describe("nested work on any database", { concurrency: 1 }, testNestingOnce);
  describe("contexts", { concurrency: 1 }, testContexts);
  describe("statements on any database", { concurrency: 1 }, testStatementsOnce);
});

function testEachOrm(open) {
  testOrms(open);
  testPlainOrms(open);
}

// Loading an ORM blocks the event loop, so these do not run beside the tests above, some of which have time limits.
describe("db with an ORM", { concurrency: true }, () => {
  describe("on PostgreSQL", { concurrency: 1 }, () => testEachOrm(postgres));
  // The generated applications also run them on MariaDB.
  describe("on MySQL", { concurrency: 1 }, () => testEachOrm(DATABASES["mysql2/promise on MySQL"]));
  describe("on any database", { concurrency: 1 }, testOrmsOnce);
  describe("like a plain transaction", { concurrency: 1 }, testPlainOnce);
  describe("tenants", { concurrency: 1 }, testTenants);
  describe("mistakes", { concurrency: 1 }, testStrictOnce);
});
