// Work that one caller does for a key, and whose result every caller gets.

import type { Connection } from "./connection";
import { Grant } from "./grant";
import * as input from "./input";
import type { Duration, Work } from "./input";
import { RUN_OPTIONS, type RunOptions } from "./job";
import { Lease } from "./lease";
import { Request } from "./message";

export interface IdempotentOptions {
  /** Describes the request's content, so that a different request with the same key is refused. */
  fingerprint?: string | undefined;
  /** How long to wait while another caller does the work. The default is two TTLs, and at least 10 s. */
  wait?: Duration | undefined;
  /** How long the result is kept. The default is 24 hours. */
  remember?: Duration | undefined;
  /** How soon a waiting caller takes over from one that dies. The default is 30 s. */
  ttl?: Duration | undefined;
}

const OPTIONS = { fingerprint: input.text, wait: input.duration, remember: input.duration, ttl: input.ttl };

/** Returns the JSON of a result, or nothing if it has none, as with a `bigint` or a cycle. */
function encode(value: unknown): string | undefined {
  try {
    return JSON.stringify(value ?? null);
  } catch {
    return undefined;
  }
}

/** A call with an idempotency key. */
export class IdempotentCall {
  readonly #connection: Connection;
  readonly #request: Request;

  /** @internal */
  constructor(connection: Connection, key: unknown, options: unknown) {
    this.#connection = connection;
    const { fingerprint, wait, remember, ttl } = input.parseOptions(options, "idempotent", OPTIONS);
    this.#request = new Request().text(input.text(key, "the key")).text(fingerprint);
    this.#request.duration(wait).duration(remember).duration(ttl);
  }

  /**
   * Does the work and stores its result as JSON, or returns the result that another caller has stored. The first caller
   * gets the parsed JSON too, so a `Date` becomes a string and `undefined` becomes `null` for everyone. Work that returns
   * is marked as done, even after a loss or an abort. If it throws, nothing is stored.
   */
  run<T>(work: Work<Lease, T>): Promise<T>;
  run<T>(options: RunOptions, work: Work<Lease, T>): Promise<T>;
  async run<T>(...args: unknown[]): Promise<T> {
    const [options, work] = input.optionsAndWork<Lease, T>(args, "run");
    const { signal } = input.parseOptions(options, "run", RUN_OPTIONS);
    const reply = await this.#connection.call("beginIdempotent", this.#request, signal);
    if (!reply.flag()) {
      return JSON.parse(reply.text()) as T;
    }
    const grant = Grant.read(reply, { signal, keepsAlive: true });
    grant.deliver();
    let value: T;
    try {
      value = await work(new Lease(grant));
    } catch (error) {
      throw await grant.fail(error, "endIdempotent", new Request().text(undefined));
    }
    const json = encode(value);
    await grant.end("endIdempotent", new Request().text(json === undefined ? "UNENCODABLE" : "JSON").text(json));
    return json === undefined ? value : (JSON.parse(json) as T);
  }

  /** Removes the result, so that the next caller does the work again. Returns whether the key was done. */
  async forget(): Promise<boolean> {
    return (await this.#connection.call("forgetIdempotent", this.#request)).flag();
  }
}
