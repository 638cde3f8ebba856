// An idempotent call's result, as it is stored and as its first caller gets it.

import { types } from "node:util";

import { isPlainObject } from "./input";
import type { Request } from "./message";
import { warnOnce } from "./mistakes";

function hasGetter(prototype: object | null): boolean {
  // The root of the chain has the getter `__proto__`.
  if (prototype === null || Object.getPrototypeOf(prototype) === null) {
    return false;
  }
  const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
  return members.some((member) => "get" in member) || hasGetter(Object.getPrototypeOf(prototype) as object | null);
}

/** Names a value whose JSON lacks some of its data. It sees the value after `toJSON`, which is a deliberate conversion. */
function nameIfLossy(value: unknown): string | undefined {
  if (typeof value === "number") {
    return Number.isFinite(value) ? undefined : String(value);
  }
  if (typeof value !== "object" || value === null || Array.isArray(value) || types.isBoxedPrimitive(value)) {
    return undefined;
  }
  const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (tag !== "Object") {
    return `an instance of ${tag}`;
  }
  if (isPlainObject(value)) {
    return undefined;
  }
  const hidesData = Object.keys(value).length === 0 || hasGetter(Object.getPrototypeOf(value) as object);
  return hidesData ? `an instance of ${value.constructor.name}` : undefined;
}

/** @internal */
export class EncodedResult<T> {
  readonly #value: T;
  /** It is not set for a value without JSON, as with a `bigint` or a cycle. */
  readonly #json: string | undefined;
  #lossy: string | undefined;
  #hasBigint = false;

  constructor(value: T) {
    this.#value = value;
    try {
      this.#json = JSON.stringify(value ?? null, (_, part: unknown) => {
        this.#hasBigint ||= typeof part === "bigint";
        this.#lossy ??= nameIfLossy(part);
        return part;
      });
    } catch {
      this.#json = undefined;
    }
  }

  describe(request: Request): Request {
    return request.text(this.#json === undefined ? "UNENCODABLE" : "JSON").text(this.#json);
  }

  /** Returns what later callers will get too, unless that has lost data. */
  forFirstCaller(name: string): T {
    if (this.#hasBigint) {
      warnOnce("unencodable-result", "a bigint", { name, cause: "it has a bigint", advice: "return String(id) instead" });
    }
    if (this.#json === undefined) {
      return this.#value;
    }
    if (this.#lossy === undefined) {
      return JSON.parse(this.#json) as T;
    }
    const change = `has ${this.#lossy}, which JSON does not keep`;
    const advice = "return plain objects and arrays, or add a toJSON method";
    warnOnce("changed-result", this.#lossy, { name, change, advice });
    return this.#value;
  }
}
