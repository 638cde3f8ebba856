// A run that has succeeded while its store is down keeps writing its marker, but not against a request to stop.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { connect } from "leasehold";

import { logged, REDIS, relayTo, SHORT, uniqueName, until } from "./support.mjs";

/** Returns a job that is about to fire and stands by for an hour, and work that cuts off its store. */
async function prepare(t) {
  const relay = await relayTo(t, REDIS);
  const client = connect(relay.url);
  const soon = new Date(Date.now() + 2000);
  const time = `${soon.getUTCSeconds()} ${soon.getUTCMinutes()} ${soon.getUTCHours()}`;
  const period = `${time} ${soon.getUTCDate()} ${soon.getUTCMonth() + 1} *`;
  const name = uniqueName();
  const work = t.mock.fn(relay.cut);
  const job = client.job(name, { period, tz: "UTC", standby: "1h", ttl: SHORT });
  return { client, name, job, work, hasWorked: () => work.mock.callCount() > 0 };
}

const UNMARKED = /could not be marked as done/;

describe("the writes of a marker end", { concurrency: true, timeout: 120_000 }, () => {
  test("when the call's signal aborts", async (t) => {
    const { job, work, hasWorked } = await prepare(t);
    const controller = new AbortController();
    const run = job.run({ signal: controller.signal }, work);
    await until(hasWorked);
    controller.abort();
    await assert.rejects(run, { name: "StoreError", message: UNMARKED });
  });

  test("when the client is closed", async (t) => {
    const { client, job, work, hasWorked } = await prepare(t);
    const rejection = assert.rejects(job.run(work), { name: "StoreError", message: UNMARKED });
    await until(hasWorked);
    await client.close();
    await rejection;
  });

  test("when the schedule is stopped", async (t) => {
    const { name, job, work, hasWorked } = await prepare(t);
    const schedule = await job.schedule({ stopGrace: "1h" }, work);
    await until(hasWorked);
    await schedule.stop();
    assert.ok(logged.some((message) => message.includes(name) && UNMARKED.test(message)));
  });
});
