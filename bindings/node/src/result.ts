// An idempotent call's result, as it is stored and as its first caller gets it.

import { types } from "node:util";

import { isPlainObject } from "./input";
import type { Request } from "./message";
import type { Finding } from "./mistakes";

/**
 * The type that a result has after it has been stored as JSON, which is what the callers of an idempotent call get. A `Date`
 * is a `string` in it. Use it as in `(await call.run(work)) as unknown as Json<Payment>`.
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

function nameOfClass(value: object): string {
  const { constructor } = Object.getPrototypeOf(value) as { constructor?: { name?: string } };
  return constructor?.name ? constructor.name : "a class";
}

/** Also recognises arrays of another realm. Only the prototype of `Array` itself is an array. */
function isPlainArray(value: object): value is unknown[] {
  return Array.isArray(value) && Array.isArray(Object.getPrototypeOf(value));
}

/** A function under a symbol is no data. Prisma adds one for `util.inspect`. */
function hasDataUnderSymbol(value: object): boolean {
  const isData = (key: symbol): boolean =>
    Object.prototype.propertyIsEnumerable.call(value, key) && typeof Reflect.get(value, key) !== "function";
  return Object.getOwnPropertySymbols(value).some(isData);
}

/** Nothing shows whether a class hides fields from its responses, as with `@Exclude()`, so no instance is safe. */
function describeObjectIfLossy(value: object): string | undefined {
  if (isPlainArray(value)) {
    // The indexes come first.
    const lastKey = Object.keys(value).at(-1) ?? "0";
    return /^\d+$/.test(lastKey) ? undefined : "an array with named properties";
  }
  if (isPlainObject(value)) {
    return hasDataUnderSymbol(value) ? "a property whose key is a symbol" : undefined;
  }
  return types.isBoxedPrimitive(value) ? describeIfLossy(value.valueOf()) : `an instance of ${nameOfClass(value)}`;
}

/** Describes a value whose JSON would lose or reveal data. It sees the value after `toJSON`, which is deliberate. */
function describeIfLossy(value: unknown): string | undefined {
  switch (typeof value) {
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "bigint":
    case "function":
    case "symbol":
      return `a ${typeof value}`;
    case "object":
      return value === null ? undefined : describeObjectIfLossy(value);
    default:
      return undefined;
  }
}

/** @internal */
export class EncodedResult<T> {
  readonly #value: T;
  /** It is not set for a value that must not be stored. */
  readonly #json: string | undefined;
  /** The first part of the value that JSON cannot stand for. */
  #lossy: string | undefined;

  constructor(value: T) {
    this.#value = value;
    try {
      const json = JSON.stringify(value ?? null, (_, part: unknown) => {
        this.#lossy ??= describeIfLossy(part);
        return this.#lossy === undefined ? part : null;
      });
      this.#json = this.#lossy === undefined ? json : undefined;
    } catch {
      this.#json = undefined;
    }
  }

  describe(request: Request): Request {
    return request.text(this.#json === undefined ? "UNENCODABLE" : "JSON").text(this.#json);
  }

  /** Describes why later callers get no result. The engine itself reports one that is too large or has a cycle. */
  findMistake(name: string): Finding | undefined {
    if (this.#lossy === undefined) {
      return undefined;
    }
    const advice =
      this.#lossy === "a bigint" ? "return String(id) instead" : "return plain objects and arrays, or add a toJSON method";
    return { mistake: "unencodable-result", place: this.#lossy, details: { name, cause: `it has ${this.#lossy}`, advice } };
  }

  /** Returns what later callers will get too, or else the work's own value. */
  forFirstCaller(): T {
    return this.#json === undefined ? this.#value : (JSON.parse(this.#json) as T);
  }
}
