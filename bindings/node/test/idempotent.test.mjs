import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { FingerprintMismatchError, ResultUnavailableError } from "leasehold";

import { clientOf, REDIS, uniqueName } from "./support.mjs";

test("one caller does the work, and all get the same JSON", async (t) => {
  const key = uniqueName();
  let charges = 0;
  const charge = () => sleep(20, { id: ++charges, at: new Date(0) });
  const results = await Promise.all([1, 2, 3].map(() => clientOf(t, REDIS).idempotent(key).run(charge)));
  assert.deepEqual(results, Array(3).fill({ id: 1, at: "1970-01-01T00:00:00.000Z" }));
});

test("a failure stores nothing, and forget removes a result", async (t) => {
  const call = clientOf(t).idempotent("charge:17");
  await assert.rejects(
    call.run(() => Promise.reject(new RangeError())),
    RangeError,
  );
  assert.equal(await call.run(() => {}), null);
  assert.equal(await call.run(assert.fail), null);
  assert.equal(await call.forget(), true);
  assert.equal(await call.run(() => "again"), "again");
});

test("another fingerprint is refused", async (t) => {
  const client = clientOf(t);
  await client.idempotent("k", { fingerprint: "10 EUR" }).run(() => 1);
  await assert.rejects(client.idempotent("k", { fingerprint: "20 EUR" }).run(assert.fail), FingerprintMismatchError);
});

test("a result that cannot be stored still marks the work as done", async (t) => {
  const client = clientOf(t);
  for (const [key, value] of Object.entries({ bigint: 17n, large: "x".repeat(100_000), symbol: Symbol("x") })) {
    assert.equal(await client.idempotent(key).run(() => value), value);
    await assert.rejects(client.idempotent(key).run(assert.fail), ResultUnavailableError);
  }
});

test("a large result is replayed whole", async (t) => {
  const call = clientOf(t).idempotent("k");
  const text = "é".repeat(30_000);
  await call.run(() => text);
  assert.equal(await call.run(assert.fail), text);
});
