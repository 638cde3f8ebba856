// The choice of stores in an installation from source. Nothing is compiled.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { storeArguments } from "../scripts/stores.mjs";
import { PACKAGE, temporaryDirectory } from "./support.mjs";

/** Runs the build script, and returns its error output. A stand-in for Cargo prints what it was given, and fails. */
function build(t, stores) {
  const cwd = temporaryDirectory(t);
  const cargo = '#!/bin/sh\necho "cargo got: $* [$LEASEHOLD_BUILD_REINSTALL]" >&2\nexit 1\n';
  writeFileSync(join(cwd, "cargo"), cargo, { mode: 0o755 });
  const env = { PATH: cwd, LEASEHOLD_BUILD_STORES: stores };
  return spawnSync(process.execPath, [join(PACKAGE, "scripts/build.mjs")], { cwd, env, encoding: "utf8" }).stderr;
}

test("a list of stores may have spaces, upper case, other names and repeats", () => {
  const expected = ["--no-default-features", "--features=sqlite,postgres,mysql"];
  assert.deepEqual(storeArguments(" SQLite, postgresql mariadb,,mysql,"), expected);
});

test("an empty list keeps every store", (t) => {
  assert.match(build(t, ""), /^cargo got: build .* --message-format=\S+ \[\]$/m);
});

test("Cargo gets the chosen stores, and the command that adds another", (t) => {
  const expected = /--no-default-features --features=redis \[npm uninstall .* LEASEHOLD_BUILD_STORES=\{stores\} npm /;
  assert.match(build(t, "redis"), expected);
});

test("an unknown store stops the build before Cargo runs", (t) => {
  const output = build(t, "redis,oracle");
  assert.match(output, /unknown store "oracle" in LEASEHOLD_BUILD_STORES: choose from sqlite, redis, /);
  assert.doesNotMatch(output, /cargo got/);
});
