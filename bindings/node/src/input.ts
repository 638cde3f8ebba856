// Checks the types and forms of arguments. The engine checks their values.

import { LeaseholdError } from "./errors";
import { Request } from "./message";
import { refuse } from "./mistakes";
import { invoke, NO_HANDLE } from "./native";

/** A number of milliseconds, or text with a unit such as `"30s"`, `"1h30m"` or `"500ms"`. */
export type Duration = number | string;

/** Checks one value, which errors call `label`, and returns what the engine needs. */
export type Parser<T> = (value: unknown, label: string) => T;

/** The result of `parseOptions`. */
export type Parsed<P> = { [K in keyof P]?: P[K] extends Parser<infer T> ? T : never };

/** The longest duration that the engine accepts: 100 years. */
const MAX_MILLIS = 100 * 366 * 86_400_000;
/** No store has a shorter TTL, so a smaller number was meant as seconds. */
const MIN_TTL_MILLIS = 100;
const MAX_COUNT = 2 ** 32 - 1;
const MAX_CACHED_DURATIONS = 256;

/** What to write instead of an option that a method does not have. */
const INSTEAD = new Map([
  ["lock.wait", "pass it to run() or acquire()"],
  ["lock.signal", "pass it to run() or acquire()"],
  ["lock.atMost", "write maxHold"],
  ["readWriteLock.atMost", "write maxHold"],
  ["semaphore.atMost", "write maxHold"],
  ["idempotent.maxHold", "write atMost"],
  ["job.maxHold", "write atMost"],
  ["job.signal", "pass it to run()"],
  ["job.once", "write period"],
  ["run.db", "pass it to lock(), job() or idempotent()"],
  ["tryRun.db", "pass it to lock()"],
  ["schedule.db", "pass it to job()"],
]);

const parsedDurations = new Map<string, number>();

/** Describes a value by its type. Text is left out, because it may be a secret. */
export function describe(value: unknown): string {
  if (value === null || value === undefined || typeof value === "number" || typeof value === "boolean") {
    return String(value);
  }
  if (typeof value !== "object") {
    return `a ${typeof value}`;
  }
  return isPlainObject(value) ? "an object" : `an instance of ${value.constructor.name}`;
}

/** Also recognises objects of another realm, as in Jest. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) {
    return false;
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

export function text(value: unknown, label: string): string {
  if (typeof value !== "string") {
    throw new TypeError(`${label} must be a string, not ${describe(value)}`);
  }
  // In UTF-8, different names with half a surrogate pair would be one name.
  if (!value.isWellFormed()) {
    throw new TypeError(`${label} has half of a surrogate pair: cut text at whole characters, or call toWellFormed()`);
  }
  return value;
}

export function flag(value: unknown, label: string): boolean {
  if (typeof value !== "boolean") {
    throw new TypeError(`${label} must be true or false, not ${describe(value)}`);
  }
  return value;
}

export function count(value: unknown, label: string): number {
  if (typeof value !== "number" || !Number.isInteger(value) || value < 0 || value > MAX_COUNT) {
    throw new TypeError(`${label} must be a whole number from 0 to ${MAX_COUNT}, not ${describe(value)}`);
  }
  return value;
}

export function permits(value: unknown, label: string): number {
  if (value === 0) {
    throw new TypeError(`${label} must be at least 1`);
  }
  return count(value, label);
}

function parseDuration(value: string, label: string): number {
  if (/^\s*[1-9]\d{0,15}\s*$/.test(value)) {
    const digits = value.trim();
    throw new TypeError(`${label} "${digits}" has no unit: write "${digits}ms" or "${digits}s"`);
  }
  try {
    return invoke("parseDuration", NO_HANDLE, new Request().text(value)).duration() ?? 0;
  } catch (cause) {
    throw cause instanceof LeaseholdError ? new TypeError(`${label}: ${cause.message}`, { cause }) : cause;
  }
}

/** Returns a duration in milliseconds. */
export function duration(value: unknown, label: string): number {
  if (typeof value === "string") {
    const millis = parsedDurations.get(value) ?? parseDuration(value, label);
    if (parsedDurations.size < MAX_CACHED_DURATIONS) {
      parsedDurations.set(value, millis);
    }
    return millis;
  }
  if (typeof value !== "number" || !(value >= 0 && value <= MAX_MILLIS)) {
    const forms = 'text such as "30s", or a number of milliseconds from 0 to 100 years';
    throw new TypeError(`${label} must be ${forms}, not ${describe(value)}`);
  }
  return value;
}

/** Like `duration`, for a time that keeps work from being repeated. Seconds taken for milliseconds would go unnoticed. */
export function durationWithUnit(value: unknown, label: string): number {
  const millis = duration(value, label);
  if (typeof value === "number" && millis > 0) {
    const advice = `write "${millis}s" for seconds, or "${millis}ms" for milliseconds`;
    refuse({ mistake: "missing-unit", details: { setting: label, value: String(millis), advice } });
  }
  return millis;
}

export function ttl(value: unknown, label: string): number {
  if (typeof value === "number" && value > 0 && value < MIN_TTL_MILLIS) {
    throw new TypeError(
      `${label}: ${value} means ${value} milliseconds, which is too short; did you mean "${value}s"?`,
    );
  }
  return duration(value, label);
}

/** Returns a period as it is stored. Other front ends refuse numbered weekdays among six fields, so these get names. */
export function period(value: unknown, label: string): string {
  return invoke("nameWeekdays", NO_HANDLE, new Request().text(text(value, label))).text();
}

export function signal(value: unknown, label: string): AbortSignal {
  // `instanceof` would refuse a signal of another realm.
  if (typeof (value as Partial<AbortSignal> | null)?.throwIfAborted !== "function") {
    throw new TypeError(`${label} must be an AbortSignal, such as controller.signal, not ${describe(value)}`);
  }
  return value as AbortSignal;
}

/** Checks an object of options. An option that is `undefined` is not set. */
export function parseOptions<P extends Record<string, Parser<unknown>>>(
  given: unknown,
  method: string,
  parsers: P,
): Parsed<P> {
  if (given === undefined) {
    return {};
  }
  if (!isPlainObject(given)) {
    const names = Object.keys(parsers).join(", ");
    throw new TypeError(`the options of ${method}() must be an object with any of ${names}, not ${describe(given)}`);
  }
  const parsed: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given)) {
    const parse = Object.hasOwn(parsers, name) ? parsers[name] : undefined;
    if (parse === undefined) {
      const instead = INSTEAD.get(`${method}.${name}`);
      const advice = instead ?? `its options are ${Object.keys(parsers).join(", ")}`;
      throw new TypeError(`${method}() has no option "${name}"; ${advice}`);
    }
    if (value !== undefined) {
      parsed[name] = parse(value, name);
    }
  }
  return parsed as Parsed<P>;
}

/** The work that runs under a lease. The lease is held until its promise has settled. */
export type Work<L, T> = (lease: L) => T | PromiseLike<T>;

/**
 * Work as the package calls it: with `tx` if it has the option `db`.
 * @internal
 */
export type AnyWork<L, T> = (lease: L, tx?: unknown) => T | PromiseLike<T>;

/**
 * Splits the arguments `(work)` or `(options, work)`.
 * @internal
 */
export function optionsAndWork<L, T>(args: readonly unknown[], method: string): [unknown, AnyWork<L, T>] {
  const work = args.at(-1);
  if (typeof work !== "function" || args.length > 2) {
    const forms = `${method}(async (lease) => { ... }) or ${method}(options, async (lease) => { ... })`;
    throw new TypeError(`the last argument must be a function, not ${describe(work)}: write ${forms}`);
  }
  if (Object.prototype.toString.call(work).includes("Generator")) {
    throw new TypeError(`a generator would run after ${method}() has released the lock: use an async function`);
  }
  return [args.length === 2 ? args[0] : undefined, work as AnyWork<L, T>];
}
