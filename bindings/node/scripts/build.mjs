// Builds the package into `dist` of the working directory, when npm installs a git URL or a folder of the repository.

import { spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { storeArguments } from "./stores.mjs";

const PACKAGE = resolve(fileURLToPath(import.meta.url), "../..");
const OUTPUT = resolve("dist");
const NEEDS = "Building Leasehold needs Rust (https://rustup.rs), a C compiler and npm.";
/** For the error of a store that was left out, which replaces the placeholder. npm builds no installed commit again. */
const REINSTALL = "npm uninstall leasehold && LEASEHOLD_BUILD_STORES={stores} npm install GIT_URL_OR_FOLDER";

/**
 * Runs a program, and returns its standard output.
 * @param {string} program
 * @param {string[]} args
 * @param {import("node:child_process").SpawnSyncOptions} options
 * @returns {string}
 */
function run(program, args, options) {
  const stdio = ["ignore", "pipe", "inherit"];
  const { error, status, stdout } = spawnSync(program, args, { stdio, maxBuffer: Infinity, ...options });
  if (status !== 0) {
    throw new Error(`${program} has failed. ${NEEDS}\n${error?.message ?? String(stdout).slice(-2000)}`);
  }
  return String(stdout);
}

/**
 * Returns the path of the native library.
 * @returns {string}
 */
function buildLibrary() {
  const env = { ...process.env };
  if (process.platform === "linux" && process.report.getReport().header.glibcVersionRuntime === undefined) {
    // By default, Rust builds no shared library for musl.
    env.RUSTFLAGS = `${env.RUSTFLAGS ?? ""} -C target-feature=-crt-static`;
  }
  const stores = storeArguments(env.LEASEHOLD_BUILD_STORES ?? "");
  if (stores.length > 0) {
    env.LEASEHOLD_BUILD_REINSTALL = REINSTALL;
  }
  const profile = `--profile=${env.LEASEHOLD_BUILD_PROFILE || "release"}`;
  const args = ["build", "--locked", "--package=leasehold-node", profile, "--message-format=json-render-diagnostics"];
  const lines = run("cargo", [...args, ...stores], { cwd: PACKAGE, env }).split("\n");
  const messages = lines.filter((line) => line.startsWith("{")).map((line) => JSON.parse(line));
  const { filenames } = messages.findLast((message) => message.target?.name === "leasehold_node");
  return filenames.find((name) => /\.(so|dylib|dll)$/.test(name));
}

/**
 * Fetches only the compiler and Node's types, not the dependencies of the tests.
 * @returns {void}
 */
function compileTypeScript() {
  const { devDependencies } = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
  const packages = ["typescript", "@types/node"].map((name) => `${name}@${devDependencies[name]}`);
  const tools = mkdtempSync(join(tmpdir(), "leasehold-build-"));
  try {
    // The options of the npm that runs this script are in the environment.
    const options = ["--prefix=.", "--global=false", "--dry-run=false", "--ignore-scripts", "--no-audit", "--no-fund"];
    run("npm", ["install", ...options, ...packages], { cwd: tools, shell: process.platform === "win32" });
    const compiler = join(tools, "node_modules/typescript/bin/tsc");
    const types = join(tools, "node_modules/@types");
    run(process.execPath, [compiler, "--project", PACKAGE, "--typeRoots", types, "--outDir", OUTPUT], {});
  } finally {
    rmSync(tools, { recursive: true, force: true });
  }
}

// A contributor's `npm install` in the package's own folder only fetches the tools.
if (realpathSync(process.env.INIT_CWD ?? ".") !== PACKAGE) {
  const library = buildLibrary();
  rmSync(OUTPUT, { recursive: true, force: true });
  compileTypeScript();
  copyFileSync(library, join(OUTPUT, "leasehold.node"));
}
