// Warns of calls that are valid, but probably make different requests count as one, or repeat a write.

import { log } from "./log";

type AnyFunction = (...args: never[]) => unknown;

/** What a template makes of a value that is absent, and of an object. */
const ACCIDENTAL_PART = /(?<![\p{L}\p{N}])(?:undefined|null|NaN)(?![\p{L}\p{N}])|\[object \w+\]/u;
const ACCIDENTAL_FINGERPRINT = /^undefined$|\[object \w+\]/;
const MAX_WARNINGS = 1000;
const MAX_RECENT_KEYS = 1000;

const warned = new Set<string>();

/** @internal */
export function warnOnce(topic: string, message: () => string): void {
  if (warned.size < MAX_WARNINGS && !warned.has(topic)) {
    warned.add(topic);
    log("warn", message());
  }
}

/** Each request makes a new closure, so a function is known by its source. */
function identify(work: AnyFunction): string {
  return `${work.name} ${Function.prototype.toString.call(work)}`;
}

/** Names the work, and the place of the call that is being made. */
function locate(work: AnyFunction, call = new Error()): string {
  const frames = (call.stack ?? "").split("\n").slice(1);
  const caller = frames.find((frame) => !frame.includes(__dirname))?.trim() ?? "";
  return `${work.name || "the work"} ${caller}`.trim();
}

/**
 * The place in the application at which work with `db` was started.
 * @internal
 */
export class CallSite {
  readonly #work: AnyFunction;
  readonly #call = new Error();

  constructor(work: AnyFunction) {
    this.#work = work;
  }

  warnOfOtherConnection(): void {
    const effect = "so that write is not part of its transaction: a rollback leaves it, and a retry repeats it";
    this.#warn(`writes on another connection of db, ${effect}; send it on tx, the work's second argument`);
  }

  warnOfLeftover(): void {
    const effect = "so it is not rolled back with that, and a retry repeats it";
    this.#warn(`has started after the work around it had failed, ${effect}; give its lock that work's tx as db`);
  }

  #warn(problem: string): void {
    const message = `${locate(this.#work, this.#call)} ${problem}`;
    warnOnce(`${message} ${identify(this.#work)}`, () => message);
  }
}

/** @internal */
export function checkKey(key: string, work: AnyFunction): void {
  const part = ACCIDENTAL_PART.exec(key)?.[0];
  if (part !== undefined || key.endsWith(":")) {
    const problem = part === undefined ? "ends with an empty part" : `contains "${part}"`;
    const effect = "so different requests may share it, and only the first would run; check the key's parts";
    warnOnce(`key ${identify(work)}`, () => `the key of ${locate(work)} ${problem}, ${effect}`);
  }
}

/**
 * Checks a `fingerprint` option that was passed, even if as `undefined`.
 * @internal
 */
export function checkFingerprint(fingerprint: string | undefined, work: AnyFunction): void {
  const part = ACCIDENTAL_FINGERPRINT.exec(fingerprint ?? "undefined")?.[0];
  if (part !== undefined) {
    const effect = "so a different request with the same key is not refused; build it from the request's fields";
    warnOnce(`fingerprint ${identify(work)}`, () => `the fingerprint of ${locate(work)} has "${part}", ${effect}`);
  }
}

/**
 * The functions that one client's latest keys were used for.
 * @internal
 */
export class RecentKeys {
  readonly #users = new Map<string, { readonly name: string; readonly identity: string }>();

  check(key: string, work: AnyFunction): void {
    const identity = identify(work);
    const first = this.#users.get(key);
    if (first === undefined) {
      this.#users.set(key, { name: work.name || "another function", identity });
      if (this.#users.size > MAX_RECENT_KEYS) {
        this.#users.delete(this.#users.keys().next().value ?? key);
      }
    } else if (first.identity !== identity) {
      const effect = 'so only one of them runs; give each its own prefix, such as "charge:" and "refund:"';
      warnOnce(`shared ${identity}`, () => `${locate(work)} has the same key as ${first.name}, ${effect}`);
    }
  }

  forget(key: string): void {
    this.#users.delete(key);
  }
}
