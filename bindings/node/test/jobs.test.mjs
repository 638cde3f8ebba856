import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import {
  clientOf,
  command,
  failingServer,
  logged,
  REDIS,
  runScript,
  SHORT,
  startScript,
  STORES,
  uniqueName,
  until,
} from "./support.mjs";

/** A period that does not end during a test. */
const period = "365d";
const failure = new RangeError("secret row 17");
const fail = () => Promise.reject(failure);

test("a job runs once per period, until it is forgotten", async (t) => {
  const job = clientOf(t).job("report", { period });
  const first = await job.run(async (run) => [run.attempt, run.periodStart, await job.run(assert.fail)]);
  const [attempt, periodStart, concurrent] = first.value;
  assert.equal(attempt, 1);
  assert.equal(periodStart.getTime() % 86_400_000, 0);
  assert.deepEqual([concurrent.ran, concurrent.reason, concurrent.holder.pid], [false, "held", process.pid]);
  assert.equal((await job.run(assert.fail)).reason, "done");
  assert.equal(await job.forget(), true);
  assert.deepEqual(await job.run(() => 7), { ran: true, value: 7 });
});

test("a failure is recorded by its class, and the job is not done", async (t) => {
  const name = uniqueName();
  const job = clientOf(t, REDIS).job(name, { key: "v1" });
  await assert.rejects(job.run(fail), (error) => error === failure);
  const history = await command(REDIS, "history", name, "--json");
  assert.match(history, /RangeError/);
  assert.doesNotMatch(history, /secret/);
  assert.equal((await job.run(() => {})).ran, true);
});

test("a job retries its own failure", async (t) => {
  const job = clientOf(t).job("report", { period, retries: 2, retryDelay: "10ms" });
  assert.deepEqual(await job.run((run) => (run.attempt < 3 ? fail() : run.attempt)), { ran: true, value: 3 });
  assert.ok(logged.some((message) => message.includes("attempt 2 of report has failed")));
});

test("work that returns after an abort has not done the job", async (t) => {
  const job = clientOf(t).job("report", { period });
  const controller = new AbortController();
  await assert.rejects(
    job.run({ signal: controller.signal }, () => controller.abort()),
    { name: "AbortError" },
  );
  assert.equal((await job.run(() => {})).ran, true);
});

test("a standby takes over from a host that dies", async (t) => {
  const name = uniqueName();
  const options = { period, ttl: SHORT, standby: "2m" };
  const { child, nextLine } = startScript(
    t,
    `await connect(${JSON.stringify(REDIS)}).job("${name}", ${JSON.stringify(options)}).run(async (run) => {
      console.log("running");
      await new Promise((resolve) => run.signal.addEventListener("abort", resolve));
    });`,
  );
  assert.equal(await nextLine(), "running");
  const standby = clientOf(t, REDIS)
    .job(name, options)
    .run((run) => run.attempt);
  child.kill("SIGKILL");
  assert.deepEqual(await standby, { ran: true, value: 2 });
});

test("two schedules run each period once, and go on after a failure", async (t) => {
  const name = uniqueName();
  const starts = [];
  let hasFailed = false;
  const work = (run) => {
    if (!hasFailed) {
      hasFailed = true;
      throw failure;
    }
    starts.push(run.periodStart.getTime());
  };
  const start = () => clientOf(t, REDIS).job(name, { period: "1s" }).schedule(work);
  const schedules = await Promise.all([start(), start()]);
  await until(() => starts.length >= 3);
  await Promise.all(schedules.map((schedule) => schedule.stop()));
  assert.equal(new Set(starts).size, starts.length);
  assert.ok(logged.some((message) => message.includes(`the job ${name} has failed`)));
});

test("stopping a schedule aborts its run after the grace, and waits for it", async (t) => {
  const events = [];
  const work = async (run) => {
    events.push("started");
    await once(run.signal, "abort");
    events.push(run.signal.reason.name);
  };
  const schedule = await clientOf(t).job("report", { period: "1s" }).schedule({ stopGrace: "20ms" }, work);
  await until(() => events.length > 0);
  await schedule.stop();
  assert.deepEqual(events, ["started", "AbortError"]);
});

test("a run may stop its own schedule, and still succeeds", async (t) => {
  const job = clientOf(t).job("report", { period: "1s" });
  let wasAborted;
  const schedule = await job.schedule({ stopGrace: 0 }, async (run) => {
    await schedule.stop();
    wasAborted = run.signal.aborted;
  });
  await until(() => wasAborted !== undefined);
  assert.equal(wasAborted, false);
});

test("a schedule is refused for a wrong password, but starts during an outage", async (t) => {
  const url = new URL(STORES.postgres);
  url.password = "wrong";
  const refused = clientOf(t, url, { timeout: "30s" }).job("report", { period });
  await assert.rejects(refused.schedule(assert.fail), { name: "StoreError", code: "LH0103" });
  const down = clientOf(t, `redis://${await failingServer(t)}`, { timeout: "200ms" }).job("report", { period });
  await (await down.schedule(assert.fail)).stop();
});

test("a logger that rejects does not end the process", async () => {
  const { stdout } = await runScript(`import { setLogger } from "leasehold";
    setLogger({ warn: () => Promise.reject(new Error()), error: () => {} });
    const job = connect("memory:").job("report", { key: "k", retries: 1, retryDelay: "10ms" });
    console.log((await job.run((run) => (run.attempt === 1 ? Promise.reject(new Error()) : "ran"))).value);`);
  assert.equal(stdout, "ran\n");
});
