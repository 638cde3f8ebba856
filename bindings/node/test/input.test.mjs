import assert from "node:assert/strict";
import { test } from "node:test";

import Redis from "ioredis";
import { ConfigError, connect, setLogger } from "leasehold";

import { clientOf, mistake as refusal } from "./support.mjs";

const client = connect("memory:");
const lock = client.lock("x");

/** Each mistake, and the part of its message that names the fix. */
const TYPE_ERRORS = [
  [() => client.lock("x", { ttl: 30 }), /did you mean "30s"/],
  [() => client.lock("x", { ttl: "30" }), /write "30ms" or "30s"/],
  [() => client.lock("x", { ttl: NaN }), /ttl must be text such as "30s".* not NaN/],
  [() => client.lock("x", { ttl: "soon" }), /ttl: invalid duration.*90s/],
  [() => client.lock("x", { maxHold: -1 }), /maxHold must be/],
  [() => client.lock("x", { tll: "30s" }), /no option "tll"; its options are ttl/],
  [() => client.lock("x", { atMost: "1m" }), /no option "atMost"; write maxHold/],
  [() => client.readWriteLock("x", { atMost: "1m" }), /no option "atMost"; write maxHold/],
  [() => client.semaphore("x", 2, { atMost: "1m" }), /no option "atMost"; write maxHold/],
  [() => client.job("x", { maxHold: "1m" }), /no option "maxHold"; write atMost/],
  [() => client.idempotent("x", { maxHold: "1m" }), /no option "maxHold"; write atMost/],
  [() => client.lock("x", { constructor: 1 }), /no option "constructor"/],
  [() => client.lock("x", 30_000), /must be an object with any of ttl/],
  [() => client.lock(17), /name must be a string, not 17/],
  [() => client.lock(["a", undefined]), /name must be a string, not undefined/],
  [() => client.lock([]), /at least one name/],
  [() => client.lock("\ud83d"), /surrogate pair/],
  [() => client.semaphore("x", 1.5), /permits must be a whole number/],
  [() => client.semaphore("x", 0), /permits must be at least 1/],
  [() => client.lock("x", { wait: 0 }), /pass it to run/],
  [() => client.job("x", { once: "daily" }), /write period/],
  [() => client.job("x", { retries: "3" }), /retries must be a whole number/],
  [() => lock.run(), /last argument must be a function/],
  [() => lock.run(() => {}, { wait: 0 }), /run\(options, async/],
  [() => lock.run(async function* () {}), /use an async function/],
  [() => lock.acquire({ wait: Infinity }), /wait must be/],
  [() => lock.acquire({ signal: new AbortController() }), /controller\.signal/],
  [() => connect(new Redis({ lazyConnect: true })), /takes a URL.*opens its own connections/],
  [() => connect({ host: "redis-1", port: 6379 }), /URL as its first argument/],
  [() => connect(undefined), /is its environment variable set/],
  [() => connect("", { namespace: "app" }), /URL is empty/],
  [() => setLogger(console.log), /methods warn and error/],
];

for (const [mistake, message] of TYPE_ERRORS) {
  test(`${mistake} is a TypeError`, () => assert.rejects(async () => mistake(), { name: "TypeError", message }));
}

const CONFIG_ERRORS = [
  () => connect("rediz://redis-1"),
  () => client.lock("").acquire(),
  () => client.lock("x".repeat(10_000_000)).acquire(),
  () => client.lock("x", { note: "x".repeat(10_000_000) }).acquire(),
  () => client.lock("x", { ttl: 0 }).acquire(),
  () => client.lock("x", { ttl: "400d" }).acquire(),
  () => client.job("x", { period: "dayly" }).run(assert.fail),
  () => client.job("x", { period: "daily", key: "k" }).run(assert.fail),
  () => client.job("x", { period: "daily", tz: "Mars/Olympus" }).run(assert.fail),
  () => client.job("x", { onFail: "retry" }).run(assert.fail),
  () => client.job("x").schedule(assert.fail),
  () => client.idempotent("").run(assert.fail),
];

for (const mistake of CONFIG_ERRORS) {
  test(`${mistake} is a short ConfigError`, async () => {
    await assert.rejects(
      async () => mistake(),
      (error) => error instanceof ConfigError && error.message.length < 1000,
    );
  });
}

test("a time that keeps work from being repeated needs a unit", () => {
  const declarations = [
    () => client.idempotent("x", { remember: 86_400 }),
    () => client.job("x", { key: "k", remember: 86_400 }),
    () => client.job("x", { atLeast: 86_400 }),
    () => client.lock("x", { atLeast: 86_400 }),
    () => client.semaphore("x", 2, { atLeast: 86_400 }),
  ];
  for (const declare of declarations) {
    assert.throws(declare, { ...refusal("LH0531"), message: /"86400s" for seconds, or "86400ms"/ });
  }
  assert.doesNotThrow(() => client.lock("x", { atLeast: 0 }));
});

test("durations may be written as people do", async (t) => {
  const memory = clientOf(t);
  for (const ttl of [90_000, "90s", " 1m 30s ", "PT90S", "90 seconds"]) {
    const { holders } = await memory.lock("x", { ttl, note: undefined }).run(() => memory.inspect("x"));
    assert.ok(holders[0].remaining > 60_000 && holders[0].remaining <= 90_000, String(ttl));
  }
});

test("names and notes stay text", async (t) => {
  const memory = clientOf(t);
  const name = "заказ:17🔒";
  const note = '"; DROP %s {x}';
  const seen = await memory.lock(name, { note }).run(async (lease) => {
    const { holders } = await memory.inspect(name);
    return [lease.name, holders[0].note];
  });
  assert.deepEqual(seen, [name, note]);
});
