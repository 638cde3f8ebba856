// Passes the engine's warnings, and this package's own, to a logger.

import { isMainThread } from "node:worker_threads";

import { Request } from "./message";
import { invoke, listen, NO_HANDLE } from "./native";

/** What receives Leasehold's messages. `console`, pino, winston and NestJS's `Logger` all fit. */
export interface Logger {
  warn(message: string): unknown;
  error(message: string): unknown;
}

/** The engine's number for the level of warnings. */
const WARNING = 30;

let logger: Logger | undefined;
/** The number of open clients. */
let clients = 0;
let stopListening: (() => unknown) | undefined;

/**
 * Sends Leasehold's warnings and errors to this logger, instead of the console. It applies only to the thread that
 * calls it. Messages from the native engine go to the main thread's logger if that thread has an open client, and
 * otherwise to a worker's.
 */
export function setLogger(newLogger: Logger): void {
  const given = newLogger as Partial<Logger> | null | undefined;
  if (typeof given?.warn !== "function" || typeof given.error !== "function") {
    throw new TypeError("setLogger() takes an object with the methods warn and error, such as console");
  }
  logger = newLogger;
}

/** @internal */
export function log(level: keyof Logger, message: string, error?: unknown): void {
  try {
    const detail = error instanceof Error ? (error.stack ?? error.message) : String(error);
    const line = `leasehold: ${message}${error === undefined ? "" : `: ${detail}`}`;
    Promise.resolve((logger ?? console)[level](line)).catch(() => undefined);
  } catch {
    // A logger that fails must not stop a release, or end the process.
  }
}

/**
 * Logs the engine's pending messages now.
 * @internal
 */
export function flushLog(): void {
  const records = invoke("takeLogRecords").list((reply) => ({ level: reply.number(), message: reply.text() }));
  for (const { level, message } of records) {
    log(level > WARNING ? "error" : "warn", message);
  }
}

function flushBeforeExit(): void {
  if (isMainThread) {
    invoke("flushBeforeExit");
  }
  flushLog();
}

/**
 * Receives the engine's messages for a client, until the result is called. They go to the main thread if that has a
 * client, and else to a worker.
 * @internal
 */
export function listenToLog(): () => void {
  if (clients === 0) {
    invoke("setLogLevel", NO_HANDLE, new Request().number(WARNING));
    stopListening = listen(invoke("listenToLog", NO_HANDLE, new Request().flag(isMainThread)).number(), flushLog);
    process.once("exit", flushBeforeExit);
  }
  clients++;
  return () => {
    if (--clients === 0) {
      invoke("stopListeningToLog");
      stopListening?.();
      process.off("exit", flushBeforeExit);
      flushLog();
    }
  };
}
