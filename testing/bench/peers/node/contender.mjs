// One contender for a lock, with the Node.js package or a peer. `protocol.rs` has the protocol.
//
// Usage: contender.mjs SUBJECT URL

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";
import { connect } from "leasehold";
import { Mutex } from "redis-semaphore";
import Redlock from "redlock";

const TTL_MILLIS = 30_000;

/** Each subject has a function that waits for a lock without a limit, and returns an object with `release`. */
const SUBJECTS = {
  leasehold(url) {
    const client = connect(url);
    return (name) => client.lock(name).acquire();
  },
  redlock(url) {
    const redlock = new Redlock([new Redis(url)], { retryCount: -1 });
    return (name) => redlock.acquire([name], TTL_MILLIS);
  },
  "redis-semaphore"(url) {
    const redis = new Redis(url);
    return async (name) => {
      const mutex = new Mutex(redis, name, { acquireTimeout: Infinity });
      await mutex.acquire();
      return mutex;
    };
  },
};

const [subject, url] = process.argv.slice(2);
const acquire = SUBJECTS[subject](url);

async function contend({ name, millis, hold_ms }) {
  const waits = [];
  const begun = performance.now();
  for (let since = begun; since < begun + millis; since = performance.now()) {
    const held = await acquire(name);
    waits.push((performance.now() - since) * 1000);
    await sleep(hold_ms);
    await held.release();
  }
  const spent_us = Math.round((performance.now() - begun) * 1000);
  return { pairs: waits.length, least: waits.length, most: waits.length, spent_us, waits_us: waits };
}

const kept = [];
console.log("ready");
for await (const line of createInterface(process.stdin)) {
  if (line === "") {
    break;
  }
  const request = JSON.parse(line);
  if (request.keep) {
    kept.push(await acquire(request.name));
    console.log("{}");
  } else {
    console.log(JSON.stringify(await contend(request)));
  }
}
process.exit();
