// The setting `strict`, without `db`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ResultUnavailableError } from "leasehold";

import { clientOf, mistake, runScript, strictClientOf, warningsOf } from "./support.mjs";

const unexpected = () => assert.fail("the work has run");

test("a key or fingerprint with an absent part is refused every time, before the work", async (t) => {
  const client = strictClientOf(t);
  for (let repeat = 0; repeat < 2; repeat++) {
    await assert.rejects(client.idempotent(`pay:${undefined}`).run(unexpected), mistake("LH0501"));
    await assert.rejects(client.job("report", { key: `day:${null}` }).run(unexpected), mistake("LH0501"));
    await assert.rejects(client.idempotent("pay:1", { fingerprint: undefined }).run(unexpected), mistake("LH0505"));
  }
});

test("a second function with the same key is refused", async (t) => {
  const call = strictClientOf(t).idempotent("17");
  await call.run(() => "charged");
  await assert.rejects(call.run(unexpected), mistake("LH0502"));
});

test("the variable applies to a client with a URL, unless the option is given", async () => {
  const script = `
    for (const options of [{}, { strict: false }]) {
      const call = connect("memory:", options).idempotent("pay:undefined");
      console.log(await call.run(() => "ran").catch((error) => error.code));
    }`;
  const { stdout } = await runScript(script, { env: { LEASEHOLD_STRICT: "1" } });
  assert.equal(stdout, "LH0501\nran\n");
});

test("a result that cannot be stored only warns, because an error would repeat the work", async (t) => {
  const call = strictClientOf(t).idempotent("pay");
  const work = t.mock.fn(() => 17n);
  assert.match((await warningsOf(async () => assert.equal(await call.run(work), 17n))).join(), /LH0521/);
  await assert.rejects(call.run(work), ResultUnavailableError);
  assert.equal(work.mock.callCount(), 1);
});

test("inside the work of a call or job, a mistake only warns", async (t) => {
  const client = strictClientOf(t);
  const inner = () => client.idempotent("inner:undefined").run(() => "ran");
  assert.equal(await client.idempotent("outer").run(inner), "ran");
  assert.deepEqual(await client.job("outer").run(inner), { ran: true, value: "ran" });
  await assert.rejects(client.lock("outer").run(inner), mistake("LH0501"));
});

test("only strict refuses a scope that comes from the context", async (t) => {
  const client = clientOf(t);
  const warnings = await warningsOf(() => client.scope().run((scope) => assert.equal(client.scope(), scope)));
  assert.deepEqual(warnings, []);
  const strict = strictClientOf(t);
  await strict.scope("request").run(async (scope) => {
    await scope.lock("a").run(() => scope.lock("a").run(() => {}));
    assert.throws(() => strict.scope(), { name: "ConfigError", message: /the scope request/ });
  });
});
