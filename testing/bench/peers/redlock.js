// The package redlock, measured: see `protocol.rs` for what is said.
//
//     redlock.js URL

"use strict";

const readline = require("node:readline");

const Redis = require("ioredis");
const { default: Redlock } = require("redlock");

const TTL_MS = 30000;
let orders = 0;

async function lap(redlock, { tasks, millis }) {
  const begun = performance.now();
  const until = begun + millis;
  const task = async () => {
    const took = [];
    for (let since = performance.now(); since < until; since = performance.now()) {
      const lock = await redlock.acquire([`order:${orders++}`], TTL_MS);
      await lock.release();
      took.push((performance.now() - since) * 1000);
    }
    return took;
  };
  const each = await Promise.all(Array.from({ length: tasks }, task));
  const spent = performance.now() - begun;
  const times = Float64Array.from(each.flat()).sort();
  const counts = each.map((took) => took.length);
  return {
    pairs: times.length,
    least: Math.min(...counts),
    most: Math.max(...counts),
    spent_us: Math.round(spent * 1000),
    p50_us: times[Math.floor(times.length / 2)],
    p99_us: times[Math.floor(times.length * 0.99)],
  };
}

async function main() {
  const connection = new Redis(process.argv[2]);
  await connection.ping();
  const redlock = new Redlock([connection], { retryCount: -1 });
  console.log("ready");
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await lap(redlock, JSON.parse(line))));
  }
  await connection.quit();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
