// A real node-redlock client on the same key.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";
import { BusyError } from "leasehold";
import Redlock, { ExecutionError } from "redlock";

import { clientOf, REDIS, uniqueName } from "./support.mjs";

function clients(t) {
  const url = new URL(REDIS);
  url.search = "";
  const redis = new Redis(url.href);
  t.after(() => redis.disconnect());
  // Without a prefix, the lock's name is the key.
  return { redlock: new Redlock([redis], { retryCount: 0 }), client: clientOf(t, `${url}?prefix=`) };
}

test("each is refused while the other holds the key", async (t) => {
  const { redlock, client } = clients(t);
  const key = uniqueName();
  await client.lock(key).run(() => assert.rejects(redlock.acquire([key], 30_000), ExecutionError));
  const theirs = await redlock.acquire([key], 30_000);
  await assert.rejects(client.lock(key).acquire({ wait: "100ms" }), BusyError);
  await theirs.release();
  await client.lock(key).run({ wait: 0 }, () => {});
});

test("together they lose no update", async (t) => {
  const { redlock, client } = clients(t);
  const key = uniqueName();
  let counter = 0;
  const increment = async () => {
    counter = (await sleep(2, counter)) + 1;
  };
  const repeat = async (step) => {
    for (let turn = 0; turn < 25; turn++) {
      await step();
    }
  };
  const theirs = () => redlock.using([key], 30_000, { retryCount: -1, retryDelay: 5, retryJitter: 4 }, increment);
  const ours = () => client.lock(key).run(increment);
  await Promise.all([theirs, theirs, ours, ours].map(repeat));
  assert.equal(counter, 100);
});
