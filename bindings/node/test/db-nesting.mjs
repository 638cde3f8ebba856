// Locks, calls and jobs inside work with `db`. `db.test.mjs` runs these, because MySQL's tests must take turns.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { BusyError, FingerprintMismatchError, LeaseLostError } from "leasehold";

import { addEffect, borrow, countEffects, fail, MISUSE, postgres, stepsOf, unexpected } from "./databases.mjs";
import {
  breakLease,
  clientOf,
  failingServer,
  gate,
  isFree,
  mistake,
  SHORT,
  temporaryDirectory,
  until,
  untilAborted,
} from "./support.mjs";

/** Reads the only row of `effects` and writes it back, so that two unprotected callers lose an update. */
async function debit({ rowsOf }, tx) {
  const [[debits]] = await rowsOf(tx, "SELECT step FROM effects");
  await tx.query(`UPDATE effects SET step = ${debits + 1}`);
}

const times = (count, start) => Promise.all(Array.from({ length: count }, (_, index) => start(index)));

/** The ways to lock inside work. */
const LOCKS = {
  "without db": () => ({}),
  "with tx": (tx) => ({ db: tx }),
};

/** Opens a pool whose transactions keep no snapshot. */
async function openReadCommitted(t, open) {
  const database = await open(t);
  if (open !== postgres) {
    const core = database.db.pool ?? database.db;
    core.on("connection", (connection) => connection.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"));
  }
  return database;
}

export function testNesting(open) {
  for (const [kind, optionsOf] of Object.entries(LOCKS)) {
    test(`a lock ${kind} loses no debit of calls that outnumber the pool, and each is undone with its call`, async (t) => {
      const database = await (kind === "with tx" ? open(t) : openReadCommitted(t, open));
      const { db } = database;
      await addEffect(db.promise?.() ?? db);
      const client = clientOf(t);
      const pay = (key, then) =>
        client.idempotent(`pay:${key}`, { db }).run(async (_, tx) => {
          await client.lock("account", optionsOf(tx)).run(() => debit(database, tx));
          assert.ok(!(await isFree(client, "account")));
          return then?.();
        });
      await assert.rejects(pay(0, fail), RangeError);
      assert.deepEqual(await stepsOf(database), [0]);
      await times(10, pay);
      assert.deepEqual(await stepsOf(database), [10]);
      assert.ok(await isFree(client, "account"));
    });
  }

  test("blocks with tx take turns in one transaction, also with other sets of names", async (t) => {
    const database = await open(t);
    const client = clientOf(t);
    const sets = ["a", ["b", "a"], "a", ["a", "c"], ["a", "b", "c"]];
    await client.idempotent("pay", { db: database.db }).run(async (_, tx) => {
      await addEffect(tx);
      const take = (index) =>
        client.lock(sets[index], { db: tx }).run((lease) => {
          assert.deepEqual([...lease.tokens.keys()], [sets[index]].flat().sort());
          return debit(database, tx);
        });
      await times(sets.length, take);
      await take(0);
    });
    assert.deepEqual(await stepsOf(database), [6]);
    for (const name of ["a", "b", "c"]) {
      assert.ok(await isFree(client, name));
    }
  });

  if (open !== postgres) {
    test("at REPEATABLE READ, a lock without db is refused, and the work around it commits", async (t) => {
      const database = await open(t);
      const client = clientOf(t);
      const scope = client.scope();
      await scope.lock("stock", { db: database.db }).run(async (_, tx) => {
        const refusal = { ...mistake("LH0543"), message: /db: false.*tx as db/ };
        await assert.rejects(client.lock("account").run(unexpected), refusal);
        await assert.rejects(client.lock("account").acquire(), refusal);
        await assert.rejects(client.readWriteLock("account").read.run(unexpected), refusal);
        await client.lock("gateway", { db: false }).run(() => addEffect(tx, 1));
        await scope.lock("stock").run(() => addEffect(tx, 2));
      });
      assert.deepEqual(await stepsOf(database), [1, 2]);
    });
  }

  test("joined work that fails undoes only itself and what has joined it", async (t) => {
    const database = await open(t);
    const { db } = database;
    const client = clientOf(t);
    const call = (key, tx, step) =>
      client.idempotent(key, { db: tx }).run((_, tx) => addEffect(tx, step).then(() => step));
    await client.lock("batch", { db }).run(async (_, tx) => {
      const failing = client.lock("account", { db: tx }).run(() => call("undone", tx, 1).then(fail));
      const outcomes = await Promise.allSettled([call("first", tx, 2), failing, call("last", tx, 3)]);
      assert.deepEqual(
        outcomes.map(({ value }) => value),
        [2, undefined, 3],
      );
    });
    assert.deepEqual(await stepsOf(database), [2, 3]);
    assert.deepEqual([await call("first", db, 4), await call("undone", db, 5)], [2, 5]);
  });

  test("a call and a job that are given tx are done exactly if its transaction commits", async (t) => {
    const database = await open(t);
    const { db } = database;
    const client = clientOf(t);
    const call = (db, fingerprint = "10") => client.idempotent("pay", { db, fingerprint });
    const job = (db) => client.job("report", { db, key: "k" });
    const batch = (then) =>
      client.lock("batch", { db }).run(async (_, tx) => {
        assert.equal(await call(tx).run((_, tx) => addEffect(tx, 1).then(() => "paid")), "paid");
        assert.equal(await call(tx).run(unexpected), "paid");
        await assert.rejects(call(tx, "20").run(unexpected), FingerprintMismatchError);
        assert.equal((await job(tx).run((_, tx) => addEffect(tx, 2))).ran, true);
        then?.();
      });
    await assert.rejects(batch(fail), RangeError);
    assert.deepEqual(await stepsOf(database), []);
    await batch();
    assert.deepEqual(await stepsOf(database), [1, 2]);
    assert.equal(await client.idempotent("pay").run(unexpected), "paid");
    assert.equal((await job(undefined).run(unexpected)).reason, "done");
    assert.equal(await client.lock("batch", { db }).run((_, tx) => call(tx).run(unexpected)), "paid");
  });

  test("a nested call that is given the pool commits by itself", async (t) => {
    const database = await open(t);
    const { db } = database;
    const client = clientOf(t);
    const charge = (work) => client.idempotent("charge", { db }).run(work);
    const billing = client.job("billing", { db }).run(async (_, tx) => {
      await addEffect(tx, 1);
      await charge((_, tx) => addEffect(tx, 2).then(() => "receipt"));
      fail();
    });
    await assert.rejects(billing, RangeError);
    assert.deepEqual(await stepsOf(database), [2]);
    assert.equal(await charge(unexpected), "receipt");
  });

  test("wait limits the wait for a connection", async (t) => {
    const { db } = await open(t, open === postgres ? { max: 1 } : { connectionLimit: 1 });
    const client = clientOf(t);
    await client.idempotent("paid", { db }).run(() => 1);
    const taken = await borrow(db);
    const calls = [
      client.lock("stock", { db }).run({ wait: "1s" }, unexpected),
      client.idempotent("pay", { db, wait: "1s" }).run(unexpected),
      client.idempotent("paid", { db, wait: "1s" }).run(unexpected),
      client.job("report", { db, wait: "1s" }).run(unexpected),
    ];
    await Promise.all(
      calls.map((call) => assert.rejects(call, { ...MISUSE, message: /no free connection for \w+ within 1\.0s/ })),
    ).finally(() => taken.release());
    assert.ok(await isFree(client, "stock"));
    assert.equal(await client.idempotent("paid", { db }).run(unexpected), 1);
  });

  test("joined work leaves the pool's connection as it was", async (t) => {
    const { db, stateOf } = await open(t);
    const client = clientOf(t);
    const before = await stateOf(db);
    await client.lock("outer", { db }).run(async (_, tx) => {
      await client.lock("first", { db: tx }).run(() => {});
      await assert.rejects(client.lock("second", { db: tx }).run(fail), RangeError);
    });
    assert.deepEqual(await stateOf(db), before);
  });
}

export function testNestingOnce() {
  test("a lock without db that is broken during its block fails, before any renewal has noticed", async (t) => {
    const database = await postgres(t);
    const store = `sqlite:${join(temporaryDirectory(t), "locks.db")}`;
    const client = clientOf(t, store);
    const paying = client.idempotent("pay", { db: database.db }).run(async (_, tx) => {
      await client.lock("account", { ttl: "1h" }).run((lease) => addEffect(tx).then(() => breakLease(store, lease)));
    });
    await assert.rejects(paying, LeaseLostError);
    assert.equal(await countEffects(database), 0);
  });

  test("the loss of a lock after its block rolls the transaction back only if the lock was given tx", async (t) => {
    const database = await postgres(t);
    const store = `sqlite:${join(temporaryDirectory(t), "locks.db")}`;
    const client = clientOf(t, store);
    const pay = (kind, step) =>
      client.idempotent(`pay:${step}`, { db: database.db }).run(async (_, tx) => {
        const lock = client.lock(`account:${step}`, { ttl: SHORT, ...LOCKS[kind](tx) });
        const lease = await lock.run((lease) => addEffect(tx, step).then(() => lease));
        await breakLease(store, lease);
        await until(() =>
          Promise.resolve()
            .then(() => !lease.check())
            .catch(() => true),
        );
      });
    await Promise.all([assert.rejects(pay("with tx", 1), LeaseLostError), pay("without db", 2)]);
    assert.deepEqual(await stepsOf(database), [2]);
  });

  test("a lock without db is kept after its block has thrown", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    await client.idempotent("pay", { db }).run(async () => {
      await assert.rejects(client.lock("kept-account").run(fail), RangeError);
      assert.ok(!(await isFree(client, "kept-account")));
      assert.equal(await client.lock("kept-account").run((lease) => lease.signal.aborted), false);
    });
    assert.ok(await isFree(client, "kept-account"));
  });

  test("a lock without db is not reentrant, and one with db may be taken inside itself", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    await client.lock("stock", { db }).run(async (outer, tx) => {
      assert.equal(await client.lock("stock", { db: tx }).run((inner) => inner.token), outer.token);
      assert.equal((await client.lock("stock").tryRun(unexpected)).ran, false);
      assert.equal((await client.lock("a").run(() => client.lock("a").tryRun(unexpected))).ran, false);
    });
  });

  test("a scope takes its lock again inside work, which keeps it until the commit", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const scope = client.scope();
    const outer = await scope.lock("stock").acquire();
    await client.idempotent("pay", { db }).run(async (_, tx) => {
      const fenced = scope.lock("stock", { db: tx });
      const plain = scope.lock("stock");
      const token = await plain.run(() => fenced.run(() => plain.run((lease) => lease.token)));
      assert.equal(token, outer.token);
      await addEffect(tx);
      await outer.release();
      assert.ok(!(await isFree(client, "stock")));
    });
    assert.ok(await isFree(client, "stock"));
    const lock = scope.lock("stock");
    await lock.run(() => scope.lock("stock", { db }).run((_, tx) => lock.run(() => addEffect(tx))));
    assert.equal(await countEffects(database), 2);
  });

  test("inside work, the blocks of a scope overlap, and exclude all others", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const mine = client.scope().lock("stock");
    const others = [client.lock("stock"), client.scope().lock("stock")];
    await client.idempotent("pay", { db }).run(async () => {
      const leave = gate();
      let inside = 0;
      const blocks = times(2, () => mine.run(() => (inside++, leave.passed)));
      await until(() => inside === 2);
      await mine.run(() => {});
      for (const other of others) {
        assert.equal((await other.tryRun(unexpected)).ran, false);
      }
      leave.open();
      await blocks;
      for (const other of others) {
        assert.equal((await other.run(() => mine.tryRun(unexpected))).ran, false);
      }
    });
    assert.ok(await isFree(client, "stock"));
  });

  test("a scope does not wait for its own fence, and may pass that of another database", async (t) => {
    const first = await postgres(t);
    const second = await postgres(t);
    const client = clientOf(t);
    const scope = client.scope();
    const lock = scope.lock("stock", { db: first.db });
    await lock.run(async () => {
      const inOwnTransaction = client.idempotent("pay", { db: first.db });
      const fenced = inOwnTransaction.run((_, tx) => scope.lock("stock", { db: tx }).run(unexpected));
      await assert.rejects(fenced, { ...MISUSE, message: /would wait for itself/ });
      await scope.lock("stock", { db: second.db }).run((_, tx) => addEffect(tx));
    });
    assert.equal(await countEffects(second), 1);
  });

  test("fail-open is refused with db, and inside work it keeps its lease or goes without one", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const cutOff = clientOf(t, `redis://${await failingServer(t)}`, { timeout: "100ms" });
    assert.throws(() => client.lock("stock", { db }).failOpen(), { ...MISUSE, message: /fence needs a lease/ });
    await client.idempotent("pay", { db }).run(async (_, tx) => {
      assert.throws(() => client.lock("stock", { db: tx }).failOpen(), MISUSE);
      assert.ok(await client.lock("stock").failOpen().run((lease) => lease.token));
      assert.ok(!(await isFree(client, "stock")));
      await cutOff.lock("stock").failOpen().run((held) => addEffect(tx, held.token ?? 7));
    });
    assert.deepEqual(await stepsOf(database), [7]);
  });

  test("permits and read locks are released as usual, and a kept write lock lets readers in", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const { read, write } = client.readWriteLock("a");
    await client.idempotent("pay", { db }).run(async () => {
      await client.semaphore("b", 2).run(() => {});
      await read.run(() => {});
      assert.deepEqual(await Promise.all(["a", "b"].map((name) => isFree(client, name))), [true, true]);
      await write.run(() => {});
      assert.equal(await read.run(() => read.run(() => "read")), "read");
    });
    assert.ok(await isFree(client, "a"));
  });

  test("a lease from acquire lasts until both its release and the end of the transaction", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    let unreleased;
    await client.idempotent("pay", { db }).run(async () => {
      const first = await client.lock("a").acquire();
      assert.equal(await client.lock("a").tryAcquire(), undefined);
      await first.release();
      assert.ok(!(await isFree(client, "a")));
      await (await client.lock("a").acquire())[Symbol.asyncDispose]();
      unreleased = await client.lock("b").acquire();
    });
    assert.deepEqual([await isFree(client, "a"), await isFree(client, "b")], [true, false]);
    assert.equal(unreleased.check(), unreleased.token);
    await unreleased.release();
    assert.ok(await isFree(client, "b"));
  });

  test("transactions that keep each other's locks stop waiting, even if the wait began first", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const held = await client.lock("b").acquire();
    const transfer = client.idempotent("transfer", { db }).run(async () => {
      await Promise.all([client.lock("b", { ttl: "500ms" }).run(unexpected), client.lock("a").run(() => {})]);
    });
    await assert.rejects(transfer, BusyError);
    await held.release();
    assert.ok(await isFree(client, "a"));
  });

  test("blocks get their turns in order of arrival, and an abort ends only its own wait", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const lock = client.lock("stock");
    const controller = new AbortController();
    const order = [];
    await client.idempotent("pay", { db }).run(async () => {
      const [entered, leave] = [gate(), gate()];
      const first = lock.run(() => (entered.open(), leave.passed));
      await entered.passed;
      const aborted = lock.run({ signal: controller.signal }, unexpected);
      const later = times(5, (index) => lock.run(() => order.push(index)));
      await setImmediate();
      controller.abort(new RangeError());
      await assert.rejects(aborted, RangeError);
      leave.open();
      await Promise.all([first, later]);
    });
    assert.deepEqual(order, [0, 1, 2, 3, 4]);
  });

  test("a wait for a turn ends with an error that names the holder and the whole wait", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const lock = client.lock("stock", { note: "the first block" });
    const nested = client.idempotent("pay", { db }).run(() => lock.run(() => lock.run({ wait: "1s" }, unexpected)));
    await assert.rejects(nested, (error) => {
      assert.deepEqual([error.code, error.lockName, error.holder.note], ["LH0012", "stock", "the first block"]);
      assert.ok(Number(/after ([\d.]+)s/.exec(error.message)?.[1]) >= 1, error.message);
      return true;
    });
  });

  test("a lock of several names borrows one that a try has got during its wait", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const held = await client.lock("a").acquire();
    await client.idempotent("pay", { db }).run(async () => {
      const both = client.lock(["a", "b"]).run({ wait: "20s" }, (lease) => lease.tokens.get("b"));
      const { value: token } = await client.lock("b").tryRun((lease) => lease.token);
      await held.release();
      assert.equal(await both, token);
    });
    assert.ok((await isFree(client, "a")) && (await isFree(client, "b")));
  });

  test("inside work, a wait without a limit ends after two TTLs", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const held = await client.lock("busy").acquire();
    const other = await postgres(t);
    const busy = client.lock("busy", { ttl: "500ms" });
    await client.lock("batch", { db }).run(async () => {
      await assert.rejects(busy.run(unexpected), BusyError);
      await assert.rejects(busy.acquire(), BusyError);
      await assert.rejects(client.lock("busy", { ttl: "500ms", db: other.db }).run(unexpected), BusyError);
    });
    await held.release();
  });

  test("a call that the work does not await gets a kept lock only after the commit", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const lock = client.lock("stock");
    const asked = gate();
    let inner;
    await client.idempotent("pay", { db }).run(async (_, tx) => {
      await lock.run(() => addEffect(tx));
      inner = client.idempotent("count", { db }).run(async () => {
        asked.open(await lock.tryRun(() => {}));
        return await lock.run(() => countEffects(database));
      });
      assert.equal((await asked.passed).ran, false);
    });
    assert.equal(await inner, 1);
  });

  test("joined work that outlives the connection still releases a later lock", async (t) => {
    const { db, sessionOf, terminate } = await postgres(t);
    const client = clientOf(t);
    const [started, ended, locked] = [gate(), gate(), gate()];
    const paying = client.idempotent("pay", { db }).run(async (_, tx) => {
      const session = await sessionOf(tx);
      const joined = client.idempotent("inner", { db: tx }).run(async () => {
        started.open();
        await ended.passed;
        locked.open(client.lock("stock").run(() => "ran"));
      });
      joined.catch(() => {});
      await started.passed;
      await terminate(session);
    });
    await assert.rejects(paying);
    ended.open();
    assert.equal(await locked.passed, "ran");
    assert.ok(await isFree(client, "stock"));
  });

  test("a task that outlives the work joins nothing", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const ended = gate();
    const tasks = [];
    let kept;
    await client.idempotent("pay", { db }).run((_, tx) => {
      kept = tx;
      tasks.push(
        ended.passed.then(() => client.idempotent("after").run(() => addEffect(db, 1))),
        ended.passed.then(() => client.lock("later", { db }).run((_, tx) => addEffect(tx, 2))),
        ended.passed.then(() => client.lock("plain").run(() => {})),
        client.lock("long").run(() => ended.passed),
      );
    });
    ended.open();
    await Promise.all(tasks);
    assert.deepEqual(await stepsOf(database), [1, 2]);
    assert.ok((await isFree(client, "plain")) && (await isFree(client, "long")));
    for (const method of ["lock", "job", "idempotent"]) {
      await assert.rejects(client[method]("late", { db: kept }).run(unexpected), { ...MISUSE, message: /has ended/ });
    }
  });

  test("work that throws stops the joined work that is running, and starts none that is waiting", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const started = gate();
    let joined;
    const paying = client.idempotent("pay", { db }).run(async (_, outer) => {
      const running = client.lock("a", { db: outer }).run(async (lease, tx) => {
        await addEffect(tx);
        started.open();
        await untilAborted(lease.signal);
      });
      joined = Promise.allSettled([running, client.lock("b", { db: outer }).run(unexpected)]);
      await started.passed.then(fail);
    });
    await assert.rejects(paying, RangeError);
    assert.deepEqual(
      (await joined).map(({ reason }) => reason.code),
      [MISUSE.code, MISUSE.code],
    );
    assert.equal(await countEffects(database), 0);
  });

  test("a lock that starts after its work has failed is refused", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    const failed = gate();
    let late;
    const paying = client.idempotent("pay", { db }).run((_, tx) => {
      const take = (db) => failed.passed.then(() => client.lock("account", { db }).run(unexpected));
      late = Promise.allSettled([take(db), take(tx)]);
      fail();
    });
    await assert.rejects(paying, RangeError);
    failed.open();
    const [withPool, withTx] = await late;
    assert.deepEqual([withPool.reason.code, withTx.reason.code], ["LH0565", MISUSE.code]);
  });

  test("a statement that nested work has undone by accident fails the transaction", async (t) => {
    const database = await postgres(t);
    const { db } = database;
    const client = clientOf(t);
    const [started, sent] = [gate(), gate()];
    const paying = client.idempotent("pay", { db }).run(async (_, tx) => {
      const nested = client.lock("a", { db: tx }).run(() => (started.open(), sent.passed.then(fail)));
      await Promise.allSettled([nested, started.passed.then(() => addEffect(tx)).then(sent.open)]);
    });
    await assert.rejects(paying, { ...MISUSE, message: /sent beside it/ });
    assert.deepEqual(await database.sql("SELECT name FROM leasehold_done"), []);
  });

  test("another request's callback does not join the work that has freed its connection", async (t) => {
    const database = await postgres(t, { max: 2 });
    const { db } = database;
    const client = clientOf(t);
    const [borrowed, asked, called] = [gate(), gate(), gate()];
    const paying = client.idempotent("pay", { db }).run(async () => {
      const other = await db.connect();
      borrowed.open();
      await asked.passed;
      other.release();
      await called.passed.then((request) => request).then(fail);
    });
    await borrowed.passed;
    db.connect((_, __, release) => {
      release();
      called.open(client.lock("other", { db }).run((_, tx) => addEffect(tx)));
    });
    asked.open();
    await assert.rejects(paying, RangeError);
    assert.equal(await countEffects(database), 1);
  });

  test("what tx cannot do as db is refused, with the fix", async (t) => {
    const { db } = await postgres(t);
    const client = clientOf(t);
    await client.lock("stock", { db }).run(async (_, tx) => {
      assert.throws(() => client.lock("a", { db: tx, maxIdle: "1m" }), { ...MISUSE, hint: /outermost/ });
      const schedule = client.job("a", { db: tx, period: "daily" }).schedule(unexpected);
      await assert.rejects(schedule, { ...MISUSE, hint: /pass the pool/ });
    });
  });

  test("a nested call does not wait for ever for the connection of its caller", async (t) => {
    const { db } = await postgres(t, { max: 1 });
    const client = clientOf(t);
    const nested = client.lock("batch", { db }).run(() => client.idempotent("pay", { db, ttl: SHORT }).run(unexpected));
    await assert.rejects(nested, { ...MISUSE, message: /connection/ });
  });
}
