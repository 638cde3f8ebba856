// Emptying the store `memory:` between tests.

import assert from "node:assert/strict";
import { test } from "node:test";

import { LeaseLostError } from "leasehold";

import { clientOf, isFree, REDIS, uniqueName, untilAborted } from "./support.mjs";

test("a holder is told, results are gone, and tokens keep increasing", async (t) => {
  const client = clientOf(t);
  const charge = client.idempotent("charge:17");
  assert.equal(await charge.run(() => 1), 1);
  const old = await client.lock("a").acquire();
  await client.reset();
  await untilAborted(old.signal);
  assert.throws(() => old.check(), LeaseLostError);
  assert.ok((await client.lock("a").run({ wait: 0 }, (lease) => lease.token)) > old.token);
  assert.equal(await charge.run(() => 2), 2);
});

test("a job that the reset aborts uses no attempt of the next test", async (t) => {
  const client = clientOf(t);
  const job = client.job("import", { key: "17", retries: 1, retryDelay: "1h" });
  const outlastReset = async (run) => {
    await client.reset();
    await untilAborted(run.signal);
    throw run.signal.reason;
  };
  await assert.rejects(job.run(outlastReset), LeaseLostError);
  assert.equal((await job.run((run) => run.attempt)).value, 1);
});

test("another store refuses, and keeps its leases", async (t) => {
  const client = clientOf(t, REDIS);
  const name = uniqueName();
  await client.lock(name).run(async () => {
    await assert.rejects(client.reset(), { code: "LH0111", message: /memory:/ });
    assert.equal(await isFree(clientOf(t, REDIS), name), false);
  });
});
