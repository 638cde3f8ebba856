import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { ConfigError, LeaseLostError } from "leasehold";

import { breakLease, clientOf, PACKAGE, REDIS, SHORT, uniqueName, untilQueued } from "./support.mjs";

test("a candidate leads once the leader has resigned", async (t) => {
  const name = uniqueName();
  const client = clientOf(t, REDIS);
  const election = client.election(name, { note: "10.0.0.1" });
  let successor;
  const first = await election.lead(async (term) => {
    successor = clientOf(t, REDIS)
      .election(name)
      .lead((next) => next.token);
    await untilQueued(client, name);
    assert.equal((await election.leader()).note, "10.0.0.1");
    return term.check();
  });
  assert.ok((await successor) > first);
  assert.equal(await election.leader(), undefined);
});

test("a leader that loses its term stops, and campaigns again", async (t) => {
  let terms = 0;
  let reason;
  const work = async (term) => {
    if (++terms === 1) {
      await Promise.all([once(term.signal, "abort"), breakLease(REDIS, term)]);
      ({ reason } = term.signal);
      term.signal.throwIfAborted();
    }
    return terms;
  };
  assert.equal(await clientOf(t, REDIS).election(uniqueName(), { ttl: SHORT }).lead(work), 2);
  assert.ok(reason instanceof LeaseLostError);
  assert.equal(reason.reason, "broken");
});

test("an election has the options that the reference lists, and no others", (t) => {
  const page = readFileSync(join(PACKAGE, "../../docs/reference/node.md"), "utf8");
  const [section] = page.match(/^## Leader election\n.*?^## /ms);
  const listed = Array.from(section.matchAll(/^\| `(\w+)`/gm), (match) => match[1]);
  assert.throws(() => clientOf(t).election("x", { unknown: 1 }), { message: new RegExp(`are ${listed.join(", ")}$`) });
});

test("a leader's error resigns, and is passed on", async (t) => {
  const election = clientOf(t).election("x");
  await assert.rejects(
    election.lead(() => Promise.reject(new RangeError())),
    RangeError,
  );
  assert.equal(await election.leader(), undefined);
});

test("closing the client tells the leader to stop", async (t) => {
  const client = clientOf(t);
  const work = (term) => Promise.all([once(term.signal, "abort"), client.close()]);
  await assert.rejects(client.election("x").lead(work), ConfigError);
});

test("an abort rejects the leader's call as it does a candidate's", async (t) => {
  const election = clientOf(t).election("x");
  const controller = new AbortController();
  const lead = () => election.lead({ signal: controller.signal }, () => controller.abort());
  await Promise.all([lead(), lead()].map((call) => assert.rejects(call, { name: "AbortError" })));
});
