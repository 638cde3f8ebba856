// Makes one call with the Node.js package. `front_ends.py` describes the protocol.

"use strict";

const { once } = require("node:events");
const { createInterface } = require("node:readline");

const { BusyError, connect, LeaseholdError, LeaseLostError } = require("../../../bindings/node");

const [KIND, NAME, ...PAIRS] = process.argv.slice(2);
const OPTIONS = Object.fromEntries(PAIRS.map((pair) => pair.split(/=(.*)/s, 2)));
const INPUT = createInterface({ input: process.stdin });
const LINES = INPUT[Symbol.asyncIterator]();

class JobFailed extends Error {}

function number(option) {
  return option in OPTIONS ? Number(OPTIONS[option]) : undefined;
}

function withUnit(option) {
  return option in OPTIONS ? `${OPTIONS[option]}ms` : undefined;
}

/** Prints an event, and returns the reply. */
async function ask(event) {
  console.log(event);
  return (await LINES.next()).value;
}

async function awaitLoss({ signal }) {
  if (!signal.aborted) {
    await once(signal, "abort");
  }
}

async function jobCode(run) {
  let ending = await ask("held");
  if (ending === "describe") {
    ending = await ask(`${run.attempt} ${Math.floor((run.periodStart?.getTime() ?? 0) / 1000)}`);
  }
  if (ending === "fail") {
    run.setFailureReason("no rows");
    throw new JobFailed();
  }
  if (ending === "await_loss") {
    await awaitLoss(run);
  }
}

function makeJob(client) {
  return client.job(NAME, {
    period: OPTIONS.period,
    key: OPTIONS.key,
    ttl: number("ttl"),
    atLeast: withUnit("at_least"),
    atMost: number("at_most"),
    overdue: number("overdue"),
    standby: number("standby"),
    retries: number("retries"),
    retryDelay: number("retry_delay"),
  });
}

async function schedule(client) {
  const terminated = once(process, "SIGTERM");
  const running = await makeJob(client).schedule({ catchUp: number("catch_up") }, jobCode);
  await terminated;
  await running.stop();
  process.exit();
}

async function runJob(client) {
  const outcome = await makeJob(client).run(jobCode);
  if (outcome.ran) {
    return "released";
  }
  return ["held", "cooldown"].includes(outcome.reason) ? "skipped" : outcome.reason;
}

/** `locks` is a client or a scope. */
function makeLock(locks) {
  const options = { ttl: number("ttl"), atLeast: withUnit("at_least"), note: OPTIONS.note };
  if ("slots" in OPTIONS) {
    return locks.semaphore(NAME, number("slots"), options);
  }
  return "shared" in OPTIONS ? locks.readWriteLock(NAME, options).read : locks.lock(NAME, options);
}

async function hold(lease) {
  if ((await ask(lease.token === undefined ? "unprotected" : "held")) === "await_loss") {
    await awaitLoss(lease);
  }
  await lease.release();
  return "released";
}

async function acquire(client) {
  const lock = KIND === "fail_open" ? makeLock(client).failOpen() : makeLock(client);
  return hold(await lock.acquire({ wait: KIND === "try" ? 0 : number("wait") }));
}

async function reentrant(client) {
  const lock = makeLock(client.scope());
  const outer = await lock.acquire({ wait: number("wait") });
  await hold(await lock.acquire());
  return hold(outer);
}

function describeError(error) {
  if (error instanceof JobFailed) {
    return "released";
  }
  if (error instanceof BusyError) {
    return error.cooldown === undefined ? error.code : `${error.code} cooldown`;
  }
  if (error instanceof LeaseLostError) {
    return `${error.code} ${error.reason}`;
  }
  if (error instanceof LeaseholdError) {
    console.error(error.message);
    return error.code;
  }
  throw error;
}

async function main() {
  const options = { timeout: number("timeout") };
  const client = "url" in OPTIONS ? connect(OPTIONS.url, options) : connect(options);
  if ("connected" in OPTIONS) {
    await client.inspect(NAME);
  }
  await ask("ready");
  const call = { job: runJob, reentrant, schedule }[KIND] ?? acquire;
  console.log(await call(client).catch(describeError));
  INPUT.close();
}

main();
