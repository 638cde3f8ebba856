import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { runInNewContext } from "node:vm";

import { FingerprintMismatchError, ResultUnavailableError } from "leasehold";

import { clientOf, logged, mistake, named, REDIS, uniqueName, untilAborted, warningsOf } from "./support.mjs";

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

test("atMost frees the key, and late work stores its result unless a retry has", async (t) => {
  const client = clientOf(t);
  const outlast = (key, retry) =>
    client.idempotent(key, { atMost: "1s" }).run(async ({ signal }) => {
      await untilAborted(signal);
      assert.equal(signal.reason.reason, "held_too_long");
      await retry?.();
      return "late";
    });
  const retry = () => client.idempotent("retried", { wait: "10s" }).run(() => "retry");
  assert.deepEqual(await Promise.all([outlast("alone"), outlast("retried", retry)]), ["late", "late"]);
  assert.equal(await client.idempotent("alone").run(assert.fail), "late");
  assert.equal(await client.idempotent("retried").run(assert.fail), "retry");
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
  assert.ok(logged.some((message) => message.includes("has a bigint")));
});

test("a large result is replayed whole", async (t) => {
  const call = clientOf(t).idempotent("k");
  const text = "é".repeat(30_000);
  await call.run(() => text);
  assert.equal(await call.run(assert.fail), text);
});

test("work that returns is done, although its caller has given up", async (t) => {
  const call = clientOf(t).idempotent("k");
  const caller = new AbortController();
  assert.equal(await call.run({ signal: caller.signal }, () => (caller.abort(), "paid")), "paid");
  assert.equal(await call.run(assert.fail), "paid");
});

test("a result whose JSON would lose or reveal data reaches only the first caller", async (t) => {
  class Secretive {
    #id = 1;
    id = () => this.#id;
    get total() {
      return 5;
    }
  }
  class Opaque {}
  // Nothing in an instance shows that a response would hide one of its fields.
  class User {
    id = 1;
    passwordHash = "secret";
  }
  class Rows extends Array {}
  const values = {
    Map: new Map([["a", 1]]),
    Set: { tags: [new Set("a")] },
    Error: { error: new Error("declined") },
    RegExp: /a/,
    Uint8Array: new Uint8Array(1),
    URLSearchParams: new URLSearchParams("a=1"),
    Promise: { receipt: Promise.resolve(1) },
    NaN: { total: NaN },
    Infinity: [Infinity],
    Secretive: new Secretive(),
    Opaque: new Opaque(),
    User: { page: { users: [new User()] } },
    Rows: Rows.of(1),
    WeakMap: { toJSON: () => new WeakMap() },
    "a function": { total: () => 5 },
    "an array with named properties": Object.assign([1], { count: 1 }),
    "a property whose key is a symbol": { [Symbol("id")]: 1 },
  };
  for (const [kind, value] of Object.entries(values)) {
    const call = clientOf(t).idempotent("receipt");
    const work = () => value;
    const warnings = await warningsOf(async () => assert.equal(await call.run(work), value));
    assert.match(warnings.join(), new RegExp(`receipt cannot be stored, because it has (an instance of )?${kind};`));
    await assert.rejects(call.run(assert.fail), ResultUnavailableError);
  }
});

test("documented conversions apply to the first caller too, and floats survive", async (t) => {
  class Receipt {
    toJSON = () => ({ id: 1 });
  }
  const call = clientOf(t, REDIS).idempotent(uniqueName());
  const floats = [0.011899999999999999, 5e-324, 1.7976931348623157e308, 1e21];
  const work = () => ({ at: new Date(0), url: new URL("http://a/"), none: undefined, receipt: new Receipt(), floats });
  const expected = { at: "1970-01-01T00:00:00.000Z", url: "http://a/", receipt: { id: 1 }, floats };
  const warnings = await warningsOf(async () => {
    assert.deepEqual([await call.run(work), await call.run(work)], [expected, expected]);
  });
  assert.deepEqual(warnings, []);
});

test("plain data of another realm, or without a prototype, is stored", async (t) => {
  const call = clientOf(t).idempotent("k");
  await call.run(() => [runInNewContext("({ ids: [1], none: [] })"), Object.assign(Object.create(null), { id: 2 })]);
  assert.deepEqual(await call.run(assert.fail), [{ ids: [1], none: [] }, { id: 2 }]);
});

test("a key with an absent value or an object in it is refused every time, before the work", async (t) => {
  const client = clientOf(t);
  const refusal = { ...mistake("LH0501"), message: /the key of buy at .*idempotent\.test\.mjs.*verbatim/ };
  const buy = named("buy", () => assert.fail("the work has run"));
  for (const part of [undefined, undefined, null, NaN, {}, Promise.resolve(), ""]) {
    await assert.rejects(client.idempotent(`charge:7:${part}`).run(buy), refusal);
    await assert.rejects(client.job("import", { key: `file:${part}` }).run(buy), refusal);
  }
  await assert.rejects(client.idempotent("outer").run(() => client.idempotent("pay:null").run(buy)), refusal);
  assert.equal(await client.idempotent("annulled:nullable").run(() => 1), 1);
});

test("verbatim keeps a key that would be refused", async (t) => {
  const client = clientOf(t);
  const call = client.idempotent("device:null", { verbatim: true });
  assert.deepEqual([await call.run(() => 1), await call.run(assert.fail)], [1, 1]);
  const job = client.job("import", { key: "/dev/null", verbatim: true });
  assert.deepEqual([(await job.run(() => 1)).ran, (await job.run(assert.fail)).reason], [true, "done"]);
});

test("a fingerprint with an object is refused, and one with an absent field is not", async (t) => {
  const call = (fingerprint) => clientOf(t).idempotent("k", { fingerprint });
  for (const fingerprint of [`17:${{}}`, `${new FormData()}`]) {
    await assert.rejects(call(fingerprint).run(assert.fail), mistake("LH0505"));
  }
  assert.equal(await call(`17:${undefined}`).run(() => 1), 1);
});

test("an absent fingerprint is a value of its own, and only a call without the option matches any", async (t) => {
  const client = clientOf(t);
  const call = (key, fingerprint) => client.idempotent(key, { fingerprint });
  await call("absent", undefined).run(() => 1);
  assert.equal(await call("absent", null).run(assert.fail), 1);
  await call("text", "10 EUR").run(() => 2);
  for (const other of [call("absent", "10 EUR"), call("absent", ""), call("text", undefined), call("text", null)]) {
    await assert.rejects(other.run(assert.fail), FingerprintMismatchError);
  }
  assert.equal(await client.idempotent("absent").run(assert.fail), 1);
  await client.idempotent("any").run(() => 3);
  assert.equal(await call("any", undefined).run(assert.fail), 3);
});

test("a key that is no plain name can be forgotten", async (t) => {
  const call = clientOf(t).idempotent("charge:q8Zx1A==");
  await call.run(() => 1);
  assert.equal(await call.forget(), true);
  assert.equal(await call.run(() => 2), 2);
});
