// The setting `strict`, without `db`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ResultUnavailableError } from "leasehold";

import { strictClientOf, warningsOf } from "./support.mjs";

test("a result that cannot be stored only warns, because an error would repeat the work", async (t) => {
  const call = strictClientOf(t).idempotent("pay");
  const work = t.mock.fn(() => 17n);
  assert.match((await warningsOf(async () => assert.equal(await call.run(work), 17n))).join(), /LH0521/);
  await assert.rejects(call.run(work), ResultUnavailableError);
  assert.equal(work.mock.callCount(), 1);
});
