// Work that one caller does for a key, and whose result every caller gets.

import type { Connection } from "./connection";
import { Block } from "./db/block";
import { DATABASE_OPTIONS, type DatabaseWork, type Target, targetOf, type Use } from "./db/database";
import { answerLookups } from "./db/lookup";
import { describeDriver, runAlone, type Step } from "./db/phases";
import { type Caller, refuseMarkerInWork } from "./db/scope";
import { join, type Outcome, type Plan, transact, waitInsideWork } from "./db/transaction";
import { describeFingerprint, type Fingerprint } from "./fingerprint";
import { Grant, type Held } from "./grant";
import * as input from "./input";
import type { AnyWork, Duration, Work } from "./input";
import { RUN_OPTIONS, type RunOptions } from "./job";
import { Lease } from "./lease";
import { type Reply, Request } from "./message";
import {
  CallSite,
  checkFingerprint,
  checkKey,
  type Finding,
  reportAfter,
  reportDuring,
  runWithoutDb,
} from "./mistakes";
import { invoke, NO_HANDLE } from "./native";
import { EncodedResult } from "./result";

export interface IdempotentOptions {
  /**
   * Describes the request's content, so that a different request with the same key is refused. That caller gets a
   * `FingerprintMismatchError`. `undefined` and `null` are one value, which differs from every text. A call that leaves the
   * option out matches any request.
   */
  fingerprint?: string | null | undefined;
  /** How long to wait while another caller does the work. The default is two TTLs, and at least 10 s. */
  wait?: Duration | undefined;
  /** How long the result is kept, with a unit, as in `"30d"`. The default is 24 hours, or `"forever"` with `db`. */
  remember?: string | undefined;
  /**
   * The time after which the key is freed for a retry, and the lease's `signal` aborts. Work that returns after all
   * stores its result, unless another caller has. The default is no limit.
   */
  atMost?: Duration | undefined;
  /** How soon a waiting caller takes over from one that dies. The default is 30 s. */
  ttl?: Duration | undefined;
  /** Text that others can read while the work runs, such as the id of its request. */
  note?: string | undefined;
  /** Accepts a key that would be refused because a part of it seems to be missing, as in `"pay:null"`. */
  verbatim?: boolean | undefined;
}

/** An idempotent call with the option `db`. */
export interface DatabaseCall<Tx> extends Pick<IdempotentCall, "forget"> {
  /** Commits the work together with its result, or returns the result that another caller has committed. */
  run<T>(work: DatabaseWork<Lease, Tx, T>): Promise<T>;
  run<T>(options: RunOptions, work: DatabaseWork<Lease, Tx, T>): Promise<T>;
}

function durationOrForever(value: unknown, label: string): number | "forever" {
  const isForever = typeof value === "string" && invoke("isForever", NO_HANDLE, new Request().text(value)).flag();
  return isForever ? "forever" : input.durationWithUnit(value, label);
}

function textOrAbsent(value: unknown, label: string): string | undefined {
  return value === null ? undefined : input.text(value, label);
}

const OPTIONS = {
  fingerprint: textOrAbsent,
  wait: input.duration,
  remember: durationOrForever,
  atMost: input.duration,
  ttl: input.ttl,
  note: input.text,
  verbatim: input.flag,
  ...DATABASE_OPTIONS,
};

const withoutResult = (): Request => new Request().text(undefined);

function encode<T>(held: Held, value: T, report: (finding: Finding) => void): EncodedResult<T> {
  const result = new EncodedResult(value);
  const finding = result.findMistake(held.locks[0].name);
  if (finding) {
    report(finding);
  }
  return result;
}

function planOf<T>(held: Held, work: AnyWork<Lease, T>): Plan<EncodedResult<T>> {
  return {
    work: async (tx) => encode(held, await work(new Lease(held), tx), reportDuring),
    describeResult: (request, result) => result.describe(request),
  };
}

function resultOf<T>(outcome: Outcome<EncodedResult<T>>): T {
  return outcome.ran ? outcome.value.forFirstCaller() : (JSON.parse(outcome.record) as T);
}

/** A call with an idempotency key. */
export class IdempotentCall {
  readonly #connection: Connection;
  readonly #key: string;
  /** It is not set if the option was left out. */
  readonly #fingerprint: Fingerprint | undefined;
  readonly #isVerbatim: boolean;
  readonly #target: Target | undefined;
  /** Set by `db: false`. */
  readonly #isUnrelated: boolean;
  readonly #wait: number | undefined;
  readonly #remember: number | "forever" | undefined;
  readonly #atMost: number | undefined;
  readonly #ttl: number | undefined;
  readonly #note: string | undefined;

  /** @internal */
  constructor(connection: Connection, key: unknown, options: unknown) {
    this.#connection = connection;
    const parsed = input.parseOptions(options, "idempotent", OPTIONS);
    const { fingerprint, wait, remember, atMost, ttl, note, verbatim = false, db, maxIdle } = parsed;
    this.#key = input.text(key, "the key");
    this.#fingerprint = "fingerprint" in (Object(options) as object) ? { value: fingerprint } : undefined;
    this.#isVerbatim = verbatim;
    this.#target = targetOf(db, maxIdle);
    this.#isUnrelated = db === false;
    this.#wait = wait;
    this.#remember = remember;
    this.#atMost = atMost;
    this.#ttl = ttl;
    this.#note = note;
  }

  /**
   * Does the work and stores its result as JSON, or returns the result that another caller has stored. The first caller
   * gets the parsed JSON too, so a `Date` becomes a string and `undefined` becomes `null` for everyone. `T` does not
   * show these conversions, but `Json<T>` does. Work that returns is marked as done, even after a loss or an abort. If it
   * throws, nothing is stored.
   *
   * A result is not stored if its JSON would lose or reveal data, as that of a `Map`, a `bigint` or an instance of a class
   * without `toJSON` would. The first caller then gets the value itself, and later callers get a `ResultUnavailableError`.
   *
   * Without `db`, a crash can repeat the work, so pass the key on to any other system that the work calls.
   */
  run<T>(work: Work<Lease, T>): Promise<T>;
  run<T>(options: RunOptions, work: Work<Lease, T>): Promise<T>;
  async run<T>(...args: unknown[]): Promise<T> {
    const [options, work] = input.optionsAndWork<Lease, T>(args, "run");
    const { signal } = input.parseOptions(options, "run", RUN_OPTIONS);
    const use = this.#target && { ...this.#target, site: new CallSite(work), wait: this.#wait };
    this.#refuseMistakes(work);
    if (!use) {
      return await this.#run(work, undefined, { signal, waiting: signal });
    }
    const parent = use.owner?.sender();
    if (!parent) {
      return await this.#run(work, use, { signal, waiting: signal });
    }
    return await parent.inTurn(signal, async (waiting) => {
      const calls = parent.outer.callsOf(this.#connection);
      const earlier = calls.get(this.#key);
      if (!earlier) {
        return await this.#run(work, use, { signal, waiting, parent });
      }
      // The transaction still has the key's lease.
      const again = { fingerprint: this.#fingerprint };
      const block = new Block(earlier.locks, [earlier], signal);
      const plan = { ...planOf(block, work), held: block, again };
      // A call from inside the work with its own key must find that busy.
      calls.delete(this.#key);
      try {
        return resultOf(await block.follow(() => join(parent, earlier, use, plan)));
      } finally {
        calls.set(this.#key, earlier);
      }
    });
  }

  /** Removes the result, so that the next caller does the work again. Returns whether the key was done. */
  async forget(): Promise<boolean> {
    if (this.#target) {
      return await this.#forgetIn(this.#target);
    }
    return (await this.#connection.call("forgetIdempotent", this.#describe())).flag();
  }

  #refuseMistakes(work: AnyWork<Lease, unknown>): void {
    if (!this.#isVerbatim) {
      checkKey(this.#key, work);
    }
    if (this.#fingerprint?.value !== undefined) {
      checkFingerprint(this.#fingerprint.value, work);
    }
    if (!this.#target && !this.#isUnrelated) {
      refuseMarkerInWork(this.#key);
    }
  }

  /** Writes what `idempotent::read_description` reads. */
  #describe(): Request {
    const request = describeFingerprint(new Request().text(this.#key), this.#fingerprint).duration(this.#wait);
    if (this.#remember === "forever") {
      request.text("FOREVER");
    } else {
      request.text("FOR").duration(this.#remember);
    }
    // A fingerprint is text, which has no other canonical form.
    return request.duration(this.#atMost).duration(this.#ttl).text(undefined).text(this.#note);
  }

  async #run<T>(work: AnyWork<Lease, T>, use: Use | undefined, caller: Caller): Promise<T> {
    const { signal, parent } = caller;
    const begun = await this.#begin(use, caller);
    if (typeof begun === "string") {
      return JSON.parse(begun) as T;
    }
    const grant = Grant.read(begun, { signal, keepsAlive: true });
    grant.deliver();
    let outcome: Outcome<EncodedResult<T>>;
    try {
      if (!use) {
        const value = await runWithoutDb(this.#connection, () => work(new Lease(grant)));
        outcome = { ran: true, value: encode(grant, value, reportAfter) };
      } else if (parent) {
        outcome = await join(parent, grant, use, planOf(grant, work));
      } else {
        outcome = await transact(grant, use, planOf(grant, work));
      }
    } catch (error) {
      throw await grant.fail(error, "endIdempotent", withoutResult());
    }
    if (parent) {
      parent.outer.callsOf(this.#connection).set(this.#key, grant);
      // The engine knows whether the transaction has committed, and with which result.
      await parent.outer.afterEnd(() => grant.end("endIdempotent", withoutResult()));
    } else if (outcome.ran) {
      await grant.end("endIdempotent", outcome.value.describe(new Request()));
    } else {
      await grant.end("endIdempotent", new Request().text("JSON").text(outcome.record));
    }
    return resultOf(outcome);
  }

  /** Returns the stored JSON, or else the reply that has the lease. */
  async #begin(use: Use | undefined, { waiting, parent }: Caller): Promise<string | Reply> {
    const client = this.#connection;
    let reply: Reply;
    if (use) {
      const first = await client.call("beginIdempotentIn", this.#describe().flag(parent !== undefined), waiting);
      reply = await answerLookups(first, { client, name: this.#key, use, parent, waiting });
    } else {
      reply = await client.call("beginIdempotent", this.#describe(), waiting);
    }
    return reply.flag() ? reply : reply.text();
  }

  async #forgetIn({ pool, owner }: Target): Promise<boolean> {
    const parent = owner?.sender();
    const prepare = async (): Promise<number> => {
      const request = describeDriver(pool, this.#describe()).flag(parent !== undefined);
      return invoke("newForget", await this.#connection.handle(), request).number();
    };
    if (parent) {
      const forget = async (): Promise<Step> => await parent.outer.runPhase(await prepare(), "forget");
      return (await parent.inTurn(undefined, forget)).number > 0;
    }
    return (await runAlone(pool, await prepare(), "forget", waitInsideWork(pool, this.#key))).number > 0;
  }
}
