import assert from "node:assert/strict";
import { test } from "node:test";

import { clientOf, isFree, REDIS, runScript, SHORT, startScript, uniqueName, until } from "./support.mjs";

/** A worker that holds, waits for or keeps taking a lock, and reports once it does. */
const WORKER = `
  const { parentPort, workerData: { url, name, role } } = require("node:worker_threads");
  const client = require("leasehold").connect(url);
  const options = { ttl: ${SHORT} };
  const hold = (lease) => {
    parentPort.postMessage("ready");
    return new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
  };
  const roles = {
    lock: () => client.lock(name, options).run(hold),
    job: () => client.job(name, options).run(hold),
    leader: () => client.election(name, options).lead(hold),
    idempotent: () => client.idempotent(name, options).run(hold),
    waiter: async () => {
      client.lock(name, options).acquire();
      await client.inspect(name);
      parentPort.postMessage("ready");
    },
    busy: async () => {
      for (;;) {
        await client.lock(name, options).run(() => parentPort.postMessage("ready"));
      }
    },
  };
  roles[role]();`;

const START = `
  import { once } from "node:events";
  import { Worker } from "node:worker_threads";
  const url = ${JSON.stringify(REDIS)};
  async function start(name, role) {
    const options = { eval: true, execArgv: [], stderr: true, workerData: { url, name, role } };
    const worker = new Worker(${JSON.stringify(WORKER)}, options);
    await once(worker, "message");
    return worker;
  }`;

test("200 terminated workers cause no crash, and leave no lock beyond its TTL", async (t) => {
  const prefix = uniqueName();
  const observer = clientOf(t, REDIS);
  const gate = await observer.lock(`${prefix}:gate`).acquire();
  // Only the workers load the library, so Node.js may unload it after each round.
  const { child, nextLine } = startScript(
    t,
    `${START}
    const roles = ["lock", "job", "leader", "idempotent", "waiter", "busy"];
    for (let first = 0; first < 200; first += 4) {
      await Promise.all([0, 1, 2, 3].map(async (offset) => {
        const role = roles[(first + offset) % roles.length];
        const worker = await start(role === "waiter" ? "${gate.name}" : "${prefix}:" + (first + offset), role);
        await worker.terminate();
      }));
    }
    console.log("terminated");
    process.stdin.resume();`,
  );
  assert.equal(await nextLine(), "terminated");
  await gate.release();
  // The process lives on, so its engine could still renew them.
  for (const name of [gate.name, ...Array.from({ length: 200 }, (_, at) => `${prefix}:${at}`)]) {
    await observer.lock(name).run({ wait: 4 * SHORT }, () => {});
  }
  const exited = new Promise((resolve) => child.on("exit", resolve));
  child.stdin.end();
  assert.equal(await exited, 0);
});

test("a terminated worker's lease lasts for its TTL, and other threads keep theirs", async (t) => {
  const name = uniqueName();
  const { stdout } = await runScript(`${START}
    const client = connect(url);
    await client.lock("${name}:main", { ttl: ${SHORT} }).run(async (own) => {
      await (await start("${name}", "lock")).terminate();
      console.log((await client.inspect("${name}")).holders.length);
      await client.lock("${name}").run(() => own.check());
    });`);
  assert.equal(stdout, "1\n");
  await until(() => isFree(clientOf(t, REDIS), name));
});
