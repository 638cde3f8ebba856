import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { FingerprintMismatchError, ResultUnavailableError } from "leasehold";

import { clientOf, logged, named, REDIS, uniqueName, warningsOf } from "./support.mjs";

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

test("the first caller keeps a result whose JSON loses data, and is warned", async (t) => {
  class Secretive {
    #id = 1;
    id = () => this.#id;
    get total() {
      return 5;
    }
  }
  class Opaque {}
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
  };
  for (const [kind, value] of Object.entries(values)) {
    const call = clientOf(t).idempotent("receipt");
    const work = () => value;
    const warnings = await warningsOf(async () => assert.equal(await call.run(work), value));
    assert.match(warnings.join(), new RegExp(`the result of receipt has (an instance of )?${kind},`));
    assert.deepEqual(await call.run(work), JSON.parse(JSON.stringify(value)));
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

test("an instance of a class becomes plain data for every caller, with a warning", async (t) => {
  class User {
    id = 1;
  }
  const call = clientOf(t).idempotent("user");
  const warnings = await warningsOf(async () => {
    assert.deepEqual(await call.run(() => ({ users: [new User()] })), { users: [{ id: 1 }] });
  });
  assert.match(warnings.join(), /User.*LH0525/);
});

test("two functions with one key are named, once", async (t) => {
  const client = clientOf(t);
  const charge = () => "charged";
  const refund = () => "refunded";
  const warnings = await warningsOf(async () => {
    for (const key of ["17", "18"]) {
      await client.idempotent(key).run(charge);
      assert.equal(await client.idempotent(key).run(refund), "charged");
    }
  });
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /refund at .*idempotent\.test\.mjs.* has the same key as charge/);
});

test("a key with an absent value or an object in it is kept, with one warning", async (t) => {
  const client = clientOf(t);
  for (const [index, part] of [undefined, null, NaN, {}, Promise.resolve(), ""].entries()) {
    const key = `charge:7:${part}`;
    const work = named(`buy${index}`);
    const warnings = await warningsOf(async () => {
      await client.idempotent(key).run(work);
      await client.idempotent(key).run(work);
    });
    assert.equal(warnings.length, 1, key);
    assert.match(warnings[0], new RegExp(`the key of buy${index} at .*different requests may share it`));
  }
  const [warning] = await warningsOf(() => client.job("import", { key: `file:${undefined}` }).run(named("load")));
  assert.match(warning, /the key of load .* contains "undefined"/);
  assert.deepEqual(await warningsOf(() => client.idempotent("annulled:nullable").run(named("annul"))), []);
});

test("a fingerprint that cannot tell requests apart gives a warning", async (t) => {
  const check = (options, name) => warningsOf(() => clientOf(t).idempotent("k", options).run(named(name)));
  for (const [index, fingerprint] of [undefined, `${undefined}`, `17:${{}}`, `${new FormData()}`].entries()) {
    assert.match((await check({ fingerprint }, `pay${index}`)).join(), new RegExp(`the fingerprint of pay${index} `));
  }
  assert.deepEqual(await check({ fingerprint: `17:${undefined}` }, "withOptionalField"), []);
  assert.deepEqual(await check({}, "withoutFingerprint"), []);
});

test("a key that is no plain name can be forgotten", async (t) => {
  const call = clientOf(t).idempotent("charge:q8Zx1A==");
  await call.run(() => 1);
  assert.equal(await call.forget(), true);
  assert.equal(await call.run(() => 2), 2);
});
