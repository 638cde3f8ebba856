// Type-checks and runs every sample of the Node.js guide, its reference, and the page on metrics.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Queue } from "bullmq";
import Redis from "ioredis";
import { BusyError, FingerprintMismatchError, LeaseLostError, setLogger } from "leasehold";
import { register } from "prom-client";
import { Mutex, TimeoutError } from "redis-semaphore";
import Redlock, { ExecutionError } from "redlock";

import { postgres } from "./databases.mjs";
import { Samples } from "./samples.mjs";
import {
  clientOf,
  failingServer,
  isFree,
  PACKAGE,
  REDIS,
  runScript,
  SHORT,
  stall,
  startScript,
  STORES,
  uniqueName,
  until,
  untilQueued,
} from "./support.mjs";

// The samples, and the processes that run them, inherit this.
process.env.LEASEHOLD_STRICT = "1";

const [SERVER] = REDIS.split("?");

const samples = new Samples("guide/node.md", "reference/node.md", "reference/metrics.md");
const runSample = async (text, replacements) => import(samples.compile(text, replacements));

/** Gives the samples the globals of `guide.d.ts` that a test needs. Returns their client. */
function provide(t, globals, namespace = randomUUID()) {
  const client = clientOf(t, REDIS, { namespace });
  Object.assign(globalThis, { client }, globals);
  return client;
}

const callsOf = (mock) => mock.mock.calls.map((call) => call.arguments);
const untilAborted = (signal) => sleep(60_000, undefined, { signal });

test("the samples, and the uses of db, are strict TypeScript", () => {
  samples.checkTypes(["test/guide.d.ts", "test/db-types.mts"].map((file) => join(PACKAGE, file)));
});

test("the first program", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  await runSample("shipping with", { "connect()": 'connect("memory:")', "sleep(3000": "sleep(1" });
  const [[message, token]] = callsOf(log);
  assert.equal(message, "shipping with fencing token");
  assert.ok(Number.isSafeInteger(token) && token > 0);
});

test("connecting", async (t) => {
  const { client } = await runSample("export const client = connect(");
  t.after(() => client.close());
  assert.ok(await isFree(client, uniqueName()));
});

test("tryRun and `await using` hold the lock during the work", async (t) => {
  const held = [];
  const client = provide(t, { ship: async () => held.push(!(await isFree(client, "order:17"))) });
  for (const text of ["is being shipped", "await using"]) {
    await runSample(text);
    assert.ok(await isFree(client, "order:17"));
  }
  assert.deepEqual(held, [true, true]);
});

test("the fenced write has the token, and is not sent after a loss during a stall", async (t) => {
  const query = t.mock.fn(async () => ({ rowCount: 1 }));
  provide(t, { database: { query }, renderReport: () => "body" });
  await runSample("UPDATE report");
  const [[, [, token]]] = callsOf(query);
  assert.ok(Number.isSafeInteger(token) && token > 0);

  provide(t, { renderReport: () => stall(600) });
  await assert.rejects(runSample("UPDATE report", { '"10m"': '"500ms"' }), LeaseLostError);
  assert.equal(query.mock.callCount(), 1);
});

test("a busy lock names its holder", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  const client = provide(t, { ship: assert.fail });
  await client.lock("order:17").run(async () => {
    await runSample("is being shipped");
    const { holders } = await client.inspect("order:17");
    assert.deepEqual(callsOf(log), [[`order 17 is being shipped by ${holders[0].host}`]]);
  });
});

test("the other kinds of lock", async (t) => {
  const work = t.mock.fn();
  provide(t, { transfer: work, exportCatalogue: work, importCatalogue: work, renderReport: work });
  await runSample("readWriteLock");
  assert.equal(work.mock.callCount(), 4);
});

test("nested functions share one lease, and two requests do not", async (t) => {
  const steps = [];
  const save = (step) => () => sleep(1).then(() => steps.push(step));
  provide(t, { saveAddress: save("address"), saveTaxRegion: save("tax") });
  const { relocate } = await runSample("withCustomer");
  await Promise.all([relocate("7"), relocate("7")]);
  assert.deepEqual(steps, ["address", "tax", "address", "tax"]);
});

test("fail-open work runs with and without its store", async (t) => {
  const refreshThumbnails = t.mock.fn();
  const warn = t.mock.fn();
  provide(t, { refreshThumbnails, logger: { warn } });
  await runSample("failOpen");
  assert.equal(warn.mock.callCount(), 0);
  provide(t, { client: clientOf(t, `redis://${await failingServer(t)}`, { timeout: "100ms" }) });
  await runSample("failOpen");
  assert.equal(warn.mock.callCount(), 1);
  assert.equal(refreshThumbnails.mock.callCount(), 2);
});

test("a job runs once in its period", async (t) => {
  const sendReport = t.mock.fn();
  // A day could end between the two calls.
  const period = `0 0 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`;
  const report = provide(t).job("report", { period, standby: "2h", retries: 2, atMost: "1h" });
  assert.equal((await report.run(sendReport)).ran, true);
  assert.equal((await report.run(sendReport)).reason, "done");
  assert.equal(sendReport.mock.callCount(), 1);
});

test("SIGTERM stops the schedule, the leader, a candidate and the server", async (t) => {
  const sendReport = t.mock.fn();
  const relayNextBatch = t.mock.fn(() => sleep(10));
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  const client = provide(t, { sendReport, relayNextBatch, server });
  const { schedule } = await runSample("catchUp", { "0 2 * * *": "* * * * * *" });
  const stop = t.mock.method(schedule, "stop");
  const { shutdown } = await runSample("SIGTERM");
  Object.assign(globalThis, { schedule, shutdown });
  const candidates = Promise.all([runSample("outbox-relay"), runSample("outbox-relay")]);
  await until(() => sendReport.mock.callCount() > 0 && relayNextBatch.mock.callCount() > 0);

  process.listeners("SIGTERM").at(-1)();
  await candidates;
  await stop.mock.calls[0].result;
  assert.equal(await client.election("outbox-relay").leader(), undefined);
  assert.equal(server.listening, false);
});

test("a payment is charged once", async (t) => {
  const client = provide(t);
  const pay = (key, order, cents) =>
    client.idempotent(`payment:${key}`, { fingerprint: `${order}:${cents}` }).run(async () => ({ id: randomUUID() }));
  const [first, second] = await Promise.all([pay("key", "17", 995), pay("key", "17", 995)]);
  assert.deepEqual(first, second);
  await assert.rejects(pay("key", "17", 1), FingerprintMismatchError);
});

test("withdrawals from one account lose no update, and never overdraw it", async (t) => {
  const { db, sql } = await postgres(t);
  await sql("CREATE TABLE account AS SELECT 1 AS id, 100 AS cents");
  const client = clientOf(t);
  const debit = async (tx, account, cents) => {
    const { rows } = await tx.query("SELECT cents FROM account WHERE id = $1", [account]);
    if (rows[0].cents < cents) {
      throw new Error("the balance is too low");
    }
    await tx.query("UPDATE account SET cents = $2 WHERE id = $1", [account, rows[0].cents - cents]);
  };
  const withdraw = (key, account, cents) =>
    client
      .idempotent(`withdrawal:${key}`, { db })
      .run((_, tx) => client.lock(`account:${account}`, { db: tx }).run(() => debit(tx, account, cents)));
  const outcomes = await Promise.allSettled(["a", "b", "c", "d", "e"].map((key) => withdraw(key, 1, 30)));
  assert.equal(outcomes.filter(({ status }) => status === "fulfilled").length, 3);
  assert.deepEqual(await sql("SELECT cents FROM account"), [[10]]);
});

test("the logger hears of a loss", async (t) => {
  const log = t.mock.fn();
  const client = provide(t);
  setLogger({ warn: log, error: log });
  const overdue = client.lock("overdue", { maxHold: "300ms" }).run((lease) => untilAborted(lease.signal));
  await assert.rejects(overdue, LeaseLostError);
  await until(() => callsOf(log).some(([message]) => message.includes("overdue")));
});

/** Starts the Express recipe. Returns a function that asks it to ship order 17. */
async function startExpress(t, replacements) {
  const { app } = await runSample("express()", replacements);
  const server = app.listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return (signal) => fetch(`http://127.0.0.1:${server.address().port}/orders/17/ship`, { method: "POST", signal });
}

test("Express answers 204, or 409 while the order is locked", async (t) => {
  const client = provide(t, { ship: () => {} });
  const post = await startExpress(t, { '"5s"': "0" });
  assert.equal((await post()).status, 204);
  assert.equal((await client.lock("order:17").run(() => post())).status, 409);
});

test("Express ends the wait, and the work, of a request that is closed", async (t) => {
  const ship = t.mock.fn((_, signal) => sleep(3_600_000, undefined, { signal, ref: false }));
  const namespace = randomUUID();
  provide(t, { ship }, namespace);
  // A caller that waits behind its own client is not in the store's queue, so another client holds the lock.
  const client = clientOf(t, REDIS, { namespace });
  const post = await startExpress(t, { '"5s"': '"1h"' });
  const closeAfter = async (condition) => {
    const caller = new AbortController();
    const response = post(caller.signal);
    await condition();
    caller.abort();
    await assert.rejects(response, { name: "AbortError" });
  };
  await client.lock("order:17").run(async () => {
    await closeAfter(() => untilQueued(client, "order:17"));
    await until(async () => (await client.inspect("order:17")).waiters.length === 0);
  });
  assert.equal(ship.mock.callCount(), 0);
  await closeAfter(() => until(() => ship.mock.callCount() === 1));
  await until(() => isFree(client, "order:17"));
});

test("two NestJS instances finish a job once through a rolling deployment", { timeout: 120_000 }, async (t) => {
  const namespace = randomUUID();
  const client = clientOf(t, REDIS, { namespace });
  const sample = samples.compile("onApplicationBootstrap", { '"0 2 * * *"': "period", '"20s"': "0" });
  const start = (version) =>
    startScript(
      t,
      `import { once } from "node:events";
      import { Module } from "@nestjs/common";
      import { NestFactory } from "@nestjs/core";
      const { ReportService } = await import("${sample}");
      globalThis.client = connect(${JSON.stringify(REDIS)}, { namespace: "${namespace}" });
      console.log("loaded");
      globalThis.period = String(await once(process.stdin, "data"));
      globalThis.sendReport = async (_, signal) => {
        console.log("${version} started");
        if ("${version}" === "old") {
          await once(signal, "abort");
        }
      };
      class Application {}
      Module({ providers: [ReportService] })(Application);
      (await NestFactory.createApplicationContext(Application, { logger: false })).enableShutdownHooks();
      console.log("ready");`,
    );
  const old = start("old");
  const next = start("new");
  assert.deepEqual([await old.nextLine(), await next.nextLine()], ["loaded", "loaded"]);
  const at = new Date(Date.now() + SHORT);
  const period = `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} ${at.getUTCDate()} ${at.getUTCMonth() + 1} *`;
  old.child.stdin.write(period);
  assert.deepEqual([await old.nextLine(), await old.nextLine()], ["ready", "old started"]);
  next.child.stdin.write(period);
  assert.equal(await next.nextLine(), "ready");
  old.child.kill("SIGTERM");
  assert.deepEqual([await old.nextLine(), await next.nextLine()], [undefined, "new started"]);
  await until(() => isFree(client, "sales-report"));
  next.child.kill("SIGTERM");
  assert.equal(await next.nextLine(), undefined);
  assert.equal((await client.job("sales-report", { period, tz: "UTC" }).run(assert.fail)).reason, "done");
});

test("NestJS does not start with a wrong password", async (t) => {
  const url = new URL(STORES.postgres);
  url.password = "wrong";
  provide(t, { client: clientOf(t, url, { timeout: "30s" }) });
  const { ReportService } = await runSample("onApplicationBootstrap");
  class Application {}
  Module({ providers: [ReportService] })(Application);
  await assert.rejects(NestFactory.createApplicationContext(Application, { logger: false }), { code: "LH0103" });
});

test("BullMQ postpones the job of a busy account, without using an attempt", async (t) => {
  const syncAccount = t.mock.fn();
  const client = provide(t, { syncAccount });
  const name = randomUUID();
  const queue = new Queue(name, { connection: { url: SERVER } });
  t.after(() => queue.close());
  const { worker } = await runSample("bullmq", { "account-sync": name });
  t.after(() => worker.close());
  const job = await client.lock("account:1").run(async () => {
    const added = await queue.add("sync", { account: "1" }, { attempts: 1 });
    await until(() => added.isDelayed());
    assert.equal(syncAccount.mock.callCount(), 0);
    return added;
  });
  await until(() => job.isCompleted());
  assert.equal(syncAccount.mock.callCount(), 1);
});

test("a hot reload keeps the client, and runs only the new code", async (t) => {
  const versions = [];
  provide(t, { deleteExpiredCarts: (version) => versions.push(version) });
  const name = uniqueName();
  const load = (version) =>
    runSample("globalThis", { '"cleanup"': `"${name}"`, hourly: "* * * * * *", "Carts()": `Carts(${version})` });
  const { client } = await load(1);
  t.after(() => client.close());
  assert.equal((await load(2)).client, client);
  versions.length = 0;
  await until(() => versions.length >= 2);
  assert.deepEqual(new Set(versions), new Set([2]));
});

test("the migration's URLs share a key with node-redlock and with redis-semaphore's Mutex", async (t) => {
  const { besideRedlock, besideMutex } = await runSample("prefix=");
  const redis = new Redis(SERVER);
  t.after(() => Promise.all([besideRedlock.close(), besideMutex.close(), redis.quit()]));
  const key = uniqueName();
  const takeRedlock = () => new Redlock([redis], { retryCount: 0 }).acquire([key], 30_000);
  const takeMutex = async () => {
    const mutex = new Mutex(redis, key, { acquireAttemptsLimit: 1 });
    await mutex.acquire();
    return mutex;
  };
  for (const [client, takeTheirs, TheirError] of [
    [besideRedlock, takeRedlock, ExecutionError],
    [besideMutex, takeMutex, TimeoutError],
  ]) {
    await client.lock(key).run(() => assert.rejects(takeTheirs(), TheirError));
    const theirs = await takeTheirs();
    await assert.rejects(client.lock(key).acquire({ wait: 0 }), BusyError);
    await theirs.release();
    await client.lock(key).run({ wait: 0 }, () => {});
  }
});

test("a daily job runs in each test of a shared client", async () => {
  const sample = samples.compile("client.reset()");
  const script = `globalThis.client = connect("memory:");
    await import("${sample}");
    await import("${sample}?again");`;
  const { stdout } = await runScript(script, { flags: ["--test-reporter=tap"], env: { NODE_TEST_CONTEXT: undefined } });
  assert.match(stdout, /^# pass 2$/m);
});

test("prom-client shows the counters at each scrape", async (t) => {
  const client = provide(t);
  await runSample("prom-client");
  assert.doesNotMatch(await register.metrics(), /^leasehold/m);
  for (const count of [1, 2]) {
    await client.lock("order:17").run(() => {});
    const lines = (await register.metrics()).split("\n");
    assert.ok(lines.includes(`leasehold_acquire_total{store="redis",outcome="granted"} ${count}`));
    assert.ok(lines.includes(`leasehold_hold_seconds_count{store="redis"} ${count}`));
    assert.ok(lines.includes('leasehold_lost_total{store="redis",reason="expired"} 0'));
    assert.ok(!lines.some((line) => line.includes("order")));
  }
  assert.ok(client.metrics().leasehold_hold_seconds_sum.series[0].value > 0);
  await client.close();
  assert.doesNotMatch(await register.metrics(), /^leasehold/m);
});

test("every sample has run", () => {
  assert.deepEqual([...samples.notRun], []);
});
