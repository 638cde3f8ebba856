// An Express application that increments the counter. Its arguments are the port, the TTL, and "locked" or "unlocked".

import { setTimeout as sleep } from "node:timers/promises";

import express from "express";
import { connect } from "leasehold";
import pg from "pg";

const [port, ttl, mode] = process.argv.slice(2);
const { DATABASE_URL, INSTANCE } = process.env;
const pool = new pg.Pool({ connectionString: DATABASE_URL });
const lock = connect(DATABASE_URL).lock("counter", { ttl });

const WRITE = "WITH updated AS (UPDATE counter SET value = $1) INSERT INTO increments VALUES ($2, $3)";

function blockEventLoop(milliseconds) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);
}

/** It does not call `lease.check()` before the write, so that only the lock protects the counter. */
async function increment({ request, seconds, stall }, signal) {
  const { rows } = await pool.query("SELECT value FROM counter");
  await sleep(seconds * 1000, undefined, { signal });
  blockEventLoop(stall * 1000);
  await pool.query(WRITE, [Number(rows[0].value) + 1, request, INSTANCE]);
}

const app = express();
app.post("/increment", async ({ query }, response) => {
  const disconnected = new AbortController();
  const { signal } = disconnected;
  response.on("close", () => disconnected.abort());
  try {
    await (mode === "locked" ? lock.run({ signal }, (lease) => increment(query, lease.signal)) : increment(query, signal));
    response.end();
  } catch (error) {
    if (error.name !== "AbortError") {
      throw error;
    }
  }
});

const server = app.listen(Number(port), "127.0.0.1", (error) => {
  if (error) {
    throw error;
  }
  console.log(`${INSTANCE} is ready`);
});
// The Leasehold client stays open: it must not keep the process alive.
process.once("SIGTERM", () => server.close(() => pool.end()));
