// Exits while it holds a lock. `test_exits.py` describes the protocol.

"use strict";

const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { Worker } = require("node:worker_threads");

const { connect } = require("../../../bindings/node");

const [ROLE, NAME, FILE, HOOK] = process.argv.slice(2);
const KEEP_WRITING = `
  const { appendFileSync } = require("node:fs");
  const { parentPort, workerData } = require("node:worker_threads");
  setInterval(() => appendFileSync(workerData, "."), 10);
  parentPort.postMessage("writing");`;

const client = connect();
const shutdown = new AbortController();

async function work(lease) {
  const writer = new Worker(KEEP_WRITING, { eval: true, workerData: FILE });
  try {
    await once(writer, "message");
    if (HOOK === "slow") {
      process.on("exit", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000));
    }
    console.log("held");
    await sleep(3_600_000, undefined, { signal: lease.signal });
  } finally {
    await writer.terminate();
  }
}

if (HOOK === "handler") {
  process.once("SIGTERM", () => shutdown.abort());
} else {
  process.stdin.once("data", () => process.exit(0));
}

const options = { signal: shutdown.signal };
const working = ROLE === "lead" ? client.election(NAME).lead(options, work) : client.lock(NAME).run(options, work);
working.catch((error) => {
  if (!shutdown.signal.aborted) {
    throw error;
  }
});
