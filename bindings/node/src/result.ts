// An idempotent call's result, as it is stored and as its first caller gets it.

import { types } from "node:util";

import { isPlainObject } from "./input";
import type { Request } from "./message";
import type { Finding } from "./mistakes";

/**
 * The type that a result has after it has been stored as JSON, which is what the callers of an idempotent call get. A `Date`
 * is a `string` in it, and an object has no methods. Use it as in `(await call.run(work)) as unknown as Json<Payment>`.
 */
export type Json<T> = unknown extends T
  ? T
  : T extends { toJSON(...args: never[]): infer Converted }
    ? Json<Converted>
    : T extends string | number | boolean | null
      ? T
      : T extends bigint
        ? never
        : T extends Omitted
          ? null
          : T extends readonly unknown[]
            ? { [Index in keyof T]: Json<T[Index]> }
            : { [Key in keyof T as T[Key] extends Omitted ? never : Key]: JsonMember<T[Key]> };

/** JSON leaves these out of an object, and has `null` for them elsewhere. */
// eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- work without a result returns `void`
type Omitted = undefined | void | symbol | ((...args: never[]) => unknown);
type JsonMember<T> = unknown extends T ? T : T extends Omitted ? undefined : Json<T>;

function hasGetter(prototype: object | null): boolean {
  // The root of the chain has the getter `__proto__`.
  if (prototype === null || Object.getPrototypeOf(prototype) === null) {
    return false;
  }
  const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
  return members.some((member) => "get" in member) || hasGetter(Object.getPrototypeOf(prototype) as object | null);
}

function isWrittenAsObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !types.isBoxedPrimitive(value);
}

/** Names a value whose JSON lacks some of its data. It sees the value after `toJSON`, which is a deliberate conversion. */
function nameIfLossy(value: unknown): string | undefined {
  if (typeof value === "number") {
    return Number.isFinite(value) ? undefined : String(value);
  }
  if (!isWrittenAsObject(value)) {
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

/** Returns the class of an object whose JSON is plain data, unless it is a plain object itself. */
function classOf(value: unknown): string | undefined {
  if (!isWrittenAsObject(value) || isPlainObject(value)) {
    return undefined;
  }
  return (value.constructor as { name: string } | undefined)?.name ?? "Object";
}

/** @internal */
export class EncodedResult<T> {
  readonly #value: T;
  /** It is not set for a value without JSON, as with a `bigint` or a cycle. */
  readonly #json: string | undefined;
  #lossy: string | undefined;
  #lostClass: string | undefined;
  #hasBigint = false;

  constructor(value: T) {
    this.#value = value;
    try {
      this.#json = JSON.stringify(value ?? null, (_, part: unknown) => {
        this.#hasBigint ||= typeof part === "bigint";
        this.#lossy ??= nameIfLossy(part);
        this.#lostClass ??= classOf(part);
        return part;
      });
    } catch {
      this.#json = undefined;
    }
  }

  describe(request: Request): Request {
    return request.text(this.#json === undefined ? "UNENCODABLE" : "JSON").text(this.#json);
  }

  /** Describes how later callers get less than the result. The engine itself reports one that is too large or has a cycle. */
  findMistake(name: string): Finding | undefined {
    if (this.#hasBigint) {
      const details = { name, cause: "it has a bigint", advice: "return String(id) instead" };
      return { mistake: "unencodable-result", place: "a bigint", details };
    }
    if (this.#json === undefined) {
      return undefined;
    }
    const advice = "return plain objects and arrays, or add a toJSON method";
    if (this.#lossy !== undefined) {
      const change = `has ${this.#lossy}, which JSON does not keep`;
      return { mistake: "changed-result", place: this.#lossy, details: { name, change, advice } };
    }
    if (this.#lostClass !== undefined) {
      const type = this.#lostClass;
      return { mistake: "class-instance-result", place: type, details: { name, type, advice } };
    }
    return undefined;
  }

  /** Returns what later callers will get too, unless that has lost data. */
  forFirstCaller(): T {
    return this.#json === undefined || this.#lossy !== undefined ? this.#value : (JSON.parse(this.#json) as T);
  }
}
