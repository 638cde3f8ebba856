// How many requests a call makes at a busy lock.

import assert from "node:assert/strict";
import { test } from "node:test";

import { postgres } from "./databases.mjs";
import { clientOf, REDIS, uniqueName } from "./support.mjs";

/** Returns how many claims and lookups the client sends during `action`. */
async function requestsOf(client, action) {
  const count = (op) => {
    const { series } = client.metrics().leasehold_store_request_seconds_count;
    return series.filter(({ labels }) => labels.op === op).reduce((sum, { value }) => sum + value, 0);
  };
  const claims = count("claim");
  const lookups = count("inspect");
  await action();
  return { claims: count("claim") - claims, lookups: count("inspect") - lookups };
}

async function busyName(t) {
  const name = uniqueName();
  await clientOf(t, REDIS).lock(name).acquire();
  return name;
}

test("tryAcquire makes one request", async (t) => {
  const client = clientOf(t, REDIS);
  const name = await busyName(t);
  const lock = client.lock(name);
  for (const form of [lock, lock.failOpen(), client.scope().lock(name), client.lock([name, uniqueName()])]) {
    const requests = await requestsOf(client, async () => assert.equal(await form.tryAcquire(), undefined));
    assert.deepEqual(requests, { claims: 1, lookups: 0 });
  }
});

test("tryAcquire makes one request inside a transaction", async (t) => {
  const client = clientOf(t, REDIS);
  const lock = client.lock(await busyName(t));
  const { db } = await postgres(t);
  await client.lock(uniqueName(), { db }).run(async () => {
    const requests = await requestsOf(client, async () => assert.equal(await lock.tryAcquire(), undefined));
    assert.deepEqual(requests, { claims: 1, lookups: 0 });
  });
});

test("tryRun looks up the holder, which it returns", async (t) => {
  const client = clientOf(t, REDIS);
  const lock = client.lock(await busyName(t));
  const requests = await requestsOf(client, async () => assert.ok((await lock.tryRun(() => {})).holder));
  assert.deepEqual(requests, { claims: 1, lookups: 1 });
});
