// Locks that go on without a lease if the store is unreachable.

import assert from "node:assert/strict";
import { test } from "node:test";

import { BusyError, ConfigError, LeaseLostError, StoreError } from "leasehold";

import { breakLease, clientOf, failingServer, isFree, logged, REDIS, uniqueName, until } from "./support.mjs";

const unexpected = () => assert.fail("the work has run");
const cutOffClient = async (t, options) =>
  clientOf(t, `redis://${await failingServer(t)}`, { timeout: "100ms", ...options });

test("with a working store, it is an ordinary lock", async (t) => {
  const client = clientOf(t);
  const lock = client.lock("a").failOpen();
  await lock.run(async (lease) => {
    assert.equal(lease.check(), (await client.inspect("a")).holders[0].token);
    await assert.rejects(lock.run({ wait: 0 }, unexpected), BusyError);
    await assert.rejects(lock.acquire({ wait: "20ms" }), BusyError);
    assert.equal((await lock.tryRun(unexpected)).ran, false);
    assert.equal(await lock.tryAcquire(), undefined);
  });
  assert.ok(await isFree(client, "a"));
});

test("without a store, every kind of lock gives no token, says why, and logs a warning", async (t) => {
  const client = await cutOffClient(t);
  const name = uniqueName();
  const { read, write } = client.readWriteLock(name);
  for (const lock of [client.lock(name), read, write, client.semaphore(name, 2), client.scope().lock(name)]) {
    const held = await lock.failOpen().run((it) => it);
    assert.deepEqual([held.name, held.token, held.check(), held.signal.aborted], [name, undefined, undefined, false]);
    assert.ok(held.error instanceof StoreError);
    assert.equal(held.error.code, "LH0101");
    await assert.rejects(lock.run(unexpected), StoreError);
  }
  await until(() => logged.some((message) => message.includes(name) && message.includes("WITHOUT a lease")));
});

test("every method fails open", async (t) => {
  const lock = (await cutOffClient(t)).lock("a").failOpen();
  assert.deepEqual(await lock.tryRun((held) => held.token), { ran: true, value: undefined });
  for (const held of [await lock.acquire(), await lock.tryAcquire()]) {
    assert.ok(held.error instanceof StoreError);
    await held.release();
    await held[Symbol.asyncDispose]();
  }
});

test("a refused login, a wrong setting, a closed client and a lost lease are errors", async (t) => {
  const url = Object.assign(new URL(REDIS), { username: "nobody", password: "wrong" });
  await assert.rejects(clientOf(t, url).lock("a").failOpen().run(unexpected), { code: "LH0103" });

  const cutOff = await cutOffClient(t);
  await assert.rejects(cutOff.lock("x".repeat(600)).failOpen().run(unexpected), ConfigError);
  await assert.rejects(cutOff.lock("a").failOpen().run({ wiat: 0 }, unexpected), TypeError);
  assert.throws(() => cutOff.lock(["a", "b"]).failOpen(), ConfigError);
  await cutOff.close();
  await assert.rejects(cutOff.lock("a").failOpen().run(unexpected), ConfigError);

  const lock = clientOf(t, REDIS).lock(uniqueName()).failOpen();
  await assert.rejects(lock.run((lease) => breakLease(REDIS, lease)), LeaseLostError);
});

test("an outage that the work meets does not run it again", async (t) => {
  const cutOff = await cutOffClient(t);
  const work = t.mock.fn(() => cutOff.lock("b").run(unexpected));
  await assert.rejects(clientOf(t).lock("a").failOpen().run(work), StoreError);
  assert.equal(work.mock.callCount(), 1);
});

test("the signal of unprotected work follows the caller's, and aborts when the work throws", async (t) => {
  const lock = (await cutOffClient(t)).lock("a").failOpen();
  const controller = new AbortController();
  const { signal } = controller;
  const acquired = await lock.acquire({ signal });
  await lock.run({ signal }, (held) => {
    controller.abort("enough");
    assert.deepEqual([held.signal.reason, acquired.signal.reason], ["enough", "enough"]);
  });
  await assert.rejects(lock.run({ signal }, unexpected), (reason) => reason === "enough");

  let failed;
  const fail = (held) => {
    failed = held;
    throw new RangeError();
  };
  await assert.rejects(lock.run(fail), RangeError);
  assert.ok(failed.signal.aborted);
});

test("the circuit breaker spares later calls the timeout", async (t) => {
  const client = await cutOffClient(t, { timeout: "1h", circuitBreaker: "1h" });
  const lock = client.lock("a").failOpen();
  await lock.run({ wait: "100ms" }, () => {});
  const held = await lock.run({ signal: AbortSignal.timeout(60_000) }, (it) => it);
  assert.ok(held.error instanceof StoreError);
});
