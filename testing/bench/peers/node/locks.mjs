// The Node.js package, node-redlock and redis-semaphore, as benchmark subjects. `protocol.rs` has the protocol.
//
// Usage: locks.mjs SUBJECT URL

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";
import { connect } from "leasehold";
import { Mutex, Semaphore } from "redis-semaphore";
import Redlock from "redlock";

const TTL_MILLIS = 30_000;
/** V8 optimises the code during these locks. */
const WARM_UP_LOCKS = 20_000;
const WARM_UP_CALLERS = 16;
const PERMITS = 200;

/** How long a permit is held. It is zero during the warm-up. */
let holdMillis = 0;
const holdPermit = () => (holdMillis > 0 ? sleep(holdMillis) : undefined);

/** Each subject has a function that takes and releases one lock, and one that disconnects. */
const SUBJECTS = {
  leasehold(url) {
    const client = connect(url);
    return { lockOnce: (name) => client.lock(name).run(() => {}), close: () => client.close() };
  },
  redlock(url) {
    const redis = new Redis(url);
    const redlock = new Redlock([redis]);
    const lockOnce = async (name) => {
      const lock = await redlock.acquire([name], TTL_MILLIS);
      await lock.release();
    };
    return { lockOnce, close: () => redis.quit() };
  },
  "redis-semaphore"(url) {
    const redis = new Redis(url);
    const lockOnce = async (name) => {
      const mutex = new Mutex(redis, name);
      await mutex.acquire();
      await mutex.release();
    };
    return { lockOnce, close: () => redis.quit() };
  },
  "leasehold-permits"(url) {
    const client = connect(url);
    return { lockOnce: () => client.semaphore("smtp", PERMITS).run(holdPermit), close: () => client.close() };
  },
  "redis-semaphore-permits"(url) {
    const redis = new Redis(url);
    const lockOnce = async () => {
      const semaphore = new Semaphore(redis, "smtp", PERMITS);
      await semaphore.acquire();
      await holdPermit();
      await semaphore.release();
    };
    return { lockOnce, close: () => redis.quit() };
  },
};

const [subject, url] = process.argv.slice(2);
const { lockOnce, close } = SUBJECTS[subject](url);
let started = 0;

/** Takes locks with new names in concurrent callers. Returns their latencies in milliseconds. */
async function lockWhile(callers, goesOn) {
  const latencies = [];
  const caller = async () => {
    do {
      const since = performance.now();
      await lockOnce(`order:${started++}`);
      latencies.push(performance.now() - since);
    } while (goesOn());
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return latencies;
}

async function runRound({ tasks, millis, hold_ms }) {
  holdMillis = hold_ms;
  const begun = performance.now();
  const latencies = await lockWhile(tasks, () => performance.now() < begun + millis);
  const spent = performance.now() - begun;
  latencies.sort((a, b) => a - b);
  const micros = (quantile) => latencies[Math.floor(latencies.length * quantile)] * 1000;
  return { pairs: latencies.length, spent_us: Math.round(spent * 1000), p50_us: micros(0.5), p99_us: micros(0.99) };
}

await lockWhile(WARM_UP_CALLERS, () => started < WARM_UP_LOCKS);
console.log("ready");
for await (const line of createInterface(process.stdin)) {
  if (line === "") {
    break;
  }
  console.log(JSON.stringify(await runRound(JSON.parse(line))));
}
await close();
