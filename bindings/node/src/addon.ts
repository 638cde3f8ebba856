// Finds and loads the package with this platform's native library.

import { readFileSync } from "node:fs";

/** One thread's connection to the engine. `native/lib.rs` implements it. */
export interface NativeWorker {
  /**
   * Runs the operation with this index. Returns the length of the reply in `pool`, 0 for a call that has no result yet, or
   * a reply that does not fit there.
   */
  invoke(operation: number, handle: number, request: Uint8Array, pool: Buffer, offset: number): number | Buffer;
}

export interface Addon {
  version(): string;
  /** Returns the names of the operations, by index. */
  operations(): string[];
  NativeWorker: new (onWake: () => void) => NativeWorker;
}

const INSTALL_HINT =
  "Install that package beside leasehold, on the platform that runs the program. " +
  'With a bundler, mark "leasehold" as external.';

function usesMusl(): boolean {
  try {
    return readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
  } catch {
    // The report is slower, but needs no /proc.
    const report = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
    return report.header.glibcVersionRuntime === undefined;
  }
}

function packageName(): string {
  const name = `leasehold-${process.platform}-${process.arch}`;
  return process.platform === "linux" ? `${name}-${usesMusl() ? "musl" : "gnu"}` : name;
}

/* eslint-disable @typescript-eslint/no-require-imports -- only `require` loads an addon, and only when it is needed */
export function loadAddon(): Addon {
  const name = packageName();
  let addon: Addon;
  try {
    addon = require(name) as Addon;
  } catch (cause) {
    throw new Error(`Leasehold cannot load its native library from the package ${name}. ${INSTALL_HINT}`, { cause });
  }
  const { version } = require("../package.json") as { version: string };
  if (addon.version() !== version) {
    throw new Error(`leasehold ${version} cannot use ${name} ${addon.version()}: install the same version of both`);
  }
  return addon;
}
