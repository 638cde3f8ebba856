// Runs programs on pools of `pg` or `mysql2`, or on an ORM. README.md describes the protocol.

"use strict";

const { createInterface } = require("node:readline");
const { setImmediate } = require("node:timers/promises");

const { HabitCaller } = require("./habits.cjs");
const { libraryOf, prepareLibraries } = require("./libraries.cjs");
const { fromPackage } = require("./modules.cjs");
const { describeError } = require("./values.cjs");

const { connect, setLogger } = fromPackage(".");
const { flushLog } = fromPackage("./dist/log.js");

const log = [];
setLogger({ warn: (line) => log.push(`WARN ${line}`), error: (line) => log.push(`ERROR ${line}`) });

const clients = {};

function clientsOf({ store, strict }) {
  // The prober stands for another process.
  clients.prober ??= connect(store);
  if (strict) {
    clients.strict ??= connect(store, { strict });
    return { client: clients.strict, prober: clients.prober };
  }
  clients.lenient ??= connect(store);
  return { client: clients.lenient, prober: clients.prober };
}

async function serve(request, steps) {
  const caller = new HabitCaller(request, clientsOf(request), await libraryOf(request, "public"));
  try {
    await caller.serve(steps);
    return { response: caller.response, events: caller.events };
  } catch (error) {
    return { error: describeError(error), events: caller.events };
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    await prepareLibraries(request);
    const callers = await Promise.all(request.callers.map((steps) => serve(request, steps)));
    await setImmediate();
    // The engine's log lines arrive as events, which may be late on a busy machine.
    flushLog();
    console.log(JSON.stringify({ callers, log: log.splice(0) }));
  }
}

main();
