import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { BusyError, ConfigError, connect, LeaseLostError, StoreError } from "leasehold";

import {
  breakLease,
  clientOf,
  failingServer,
  isFree,
  REDIS,
  SHORT,
  stall,
  STORES,
  uniqueName,
  until,
  untilQueued,
} from "./support.mjs";

for (const [store, url] of Object.entries(STORES)) {
  test(`two clients exclude each other on ${store}, with rising tokens`, async (t) => {
    const name = uniqueName();
    const clients = [clientOf(t, url, { timeout: "30s" }), clientOf(t, url, { timeout: "30s" })];
    const tokens = [];
    let counter = 0;
    const increment = async (lease) => {
      const read = counter;
      await sleep(2);
      tokens.push(lease.check());
      counter = read + 1;
    };
    await Promise.all(Array.from({ length: 12 }, (_, at) => clients[at % 2].lock(name).run(increment)));
    assert.equal(counter, 12);
    assert.ok(tokens.every((token, at) => Number.isSafeInteger(token) && token > (tokens[at - 1] ?? 0)));
  });
}

test("run returns the work's value or its error, and releases", async (t) => {
  const client = clientOf(t);
  const lock = client.lock("order:17");
  assert.equal(await lock.run((lease) => lease.name), "order:17");
  const failure = new RangeError("no rows");
  await assert.rejects(
    lock.run(() => Promise.reject(failure)),
    (error) => error === failure,
  );
  assert.ok(await isFree(client, "order:17"));
});

test("work keeps its caller's async context", async (t) => {
  const lock = clientOf(t).lock("x");
  const storage = new AsyncLocalStorage();
  const seen = [1, 2, 3].map((id) => storage.run(id, () => lock.run(() => storage.getStore())));
  assert.deepEqual(await Promise.all(seen), [1, 2, 3]);
});

test("a lease is released once, and then fails its check", async (t) => {
  const client = clientOf(t);
  const lease = await client.lock("x").acquire();
  await Promise.all([lease.release(), lease[Symbol.asyncDispose]()]);
  assert.ok(await isFree(client, "x"));
  assert.throws(() => lease.check(), { name: "LeaseLostError", reason: "released" });
});

test("busy, lost and unreachable have their own classes and codes", async (t) => {
  const name = uniqueName();
  const lease = await clientOf(t, REDIS).lock(name, { note: "import" }).acquire();
  const lock = clientOf(t, REDIS).lock(name);
  const busy = await lock.acquire({ wait: 0 }).catch((error) => error);
  assert.ok(busy instanceof BusyError);
  assert.deepEqual([busy.code, busy.holder.pid, busy.holder.note], ["LH0011", process.pid, "import"]);
  await assert.rejects(lock.acquire({ wait: "50ms" }), { name: "BusyError", code: "LH0012" });

  await breakLease(REDIS, lease);
  const lost = await lease.release().catch((error) => error);
  assert.ok(lost instanceof LeaseLostError);
  assert.deepEqual([lost.code, lost.reason], ["LH0031", "broken"]);

  const down = clientOf(t, `redis://:hunter2@${await failingServer(t)}`, { timeout: "200ms" });
  const unreachable = await down
    .lock(name)
    .acquire()
    .catch((error) => error);
  assert.ok(unreachable instanceof StoreError);
  assert.deepEqual([unreachable.code, unreachable.isRetryable], ["LH0101", true]);
  assert.doesNotMatch(unreachable.stack, /hunter2/);
});

test("a loss aborts the signal, and outranks the work's own result", async (t) => {
  const lock = clientOf(t, REDIS).lock(uniqueName(), { ttl: SHORT });
  const awaitLoss = async (lease) => {
    await Promise.all([once(lease.signal, "abort"), breakLease(REDIS, lease)]);
    assert.ok(lease.signal.reason instanceof LeaseLostError);
  };
  await assert.rejects(lock.run(awaitLoss), LeaseLostError);
  const failure = new Error("the query was aborted");
  const failAfterLoss = (lease) => awaitLoss(lease).then(() => Promise.reject(failure));
  await assert.rejects(lock.run(failAfterLoss), (error) => error instanceof LeaseLostError && error.cause === failure);
});

test("check sees the end of maxHold while the loop is still blocked", async (t) => {
  const work = (lease) => {
    const { signal } = lease;
    stall(SHORT + 500);
    assert.equal(signal.aborted, false);
    lease.check();
  };
  const lock = clientOf(t).lock("x", { maxHold: SHORT });
  await assert.rejects(lock.run(work), { name: "LeaseLostError", reason: "held_too_long", hint: /maxHold/ });
});

test("readers share a lock, and a writer holds it alone", async (t) => {
  const { read, write } = clientOf(t).readWriteLock("x");
  const readers = [await read.acquire(), await read.acquire({ wait: 0 })];
  await assert.rejects(write.acquire({ wait: 0 }), BusyError);
  await Promise.all(readers.map((reader) => reader.release()));
  await write.run(() => assert.rejects(read.acquire({ wait: 0 }), BusyError));
});

test("a semaphore admits as many as its permits", async (t) => {
  const semaphore = clientOf(t).semaphore("x", 2);
  const permits = [await semaphore.acquire(), await semaphore.acquire()];
  await assert.rejects(semaphore.acquire({ wait: 0 }), BusyError);
  await permits.pop().release();
  await semaphore.run({ wait: 0 }, () => permits.pop().release());
});

test("a semaphore's limit can change", async (t) => {
  const client = clientOf(t);
  assert.equal((await client.inspect("x")).limit, undefined);
  const old = await client.semaphore("x", 2).acquire();
  const raised = client.semaphore("x", 3);
  const permits = [await raised.acquire()];
  await assert.rejects(raised.acquire({ wait: 0 }), BusyError);
  assert.equal((await client.inspect("x")).limit, 2);
  await old.release();
  permits.push(await raised.acquire(), await raised.acquire());
  assert.equal((await client.inspect("x")).limit, 3);
  await Promise.all(permits.map((permit) => permit.release()));
});

test("several locks are taken all or none", async (t) => {
  const client = clientOf(t);
  await client.lock("b").run(() => assert.rejects(client.lock(["a", "b"]).acquire({ wait: 0 }), BusyError));
  assert.ok(await isFree(client, "a"));
  assert.deepEqual(await client.lock(["b", "a", "b"]).run((lease) => [...lease.tokens.keys()]), ["a", "b"]);
});

test("atLeast leaves a cooldown", async (t) => {
  const lock = clientOf(t).lock("x", { atLeast: "1h" });
  await lock.run(() => {});
  await assert.rejects(lock.acquire({ wait: 0 }), (error) => error.cooldown > 3_000_000);
});

test("close rejects waits, and lets work in progress finish", async (t) => {
  const name = uniqueName();
  const client = connect(REDIS);
  const observer = clientOf(t, REDIS);
  const other = await observer.lock(`${name}:other`).acquire();
  const waiting = assert.rejects(client.lock(other.name).acquire(), ConfigError);
  await untilQueued(observer, other.name);
  await client.lock(name).run(async (lease) => {
    await client.close();
    lease.check();
  });
  await waiting;
  await assert.rejects(client.lock(name).acquire(), /closed/);
  await until(() => isFree(observer, name));
  await other.release();
});

test("a client that is closed before its first call stays closed", async () => {
  const client = connect("memory:");
  await client.close();
  await assert.rejects(client.inspect("x"), /closed/);
});

test("a password may come from an async function", async (t) => {
  const url = new URL(STORES.postgres);
  const password = decodeURIComponent(url.password);
  url.password = "";
  const client = clientOf(t, url, { password: () => sleep(1, password), timeout: "30s" });
  assert.ok(await isFree(client, uniqueName()));
  const failing = clientOf(t, url, { password: () => Promise.reject(new Error("the vault is sealed")) });
  await assert.rejects(failing.inspect("x"), /the vault is sealed/);
});
