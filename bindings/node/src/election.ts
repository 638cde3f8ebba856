// Leader election.

import type { Connection } from "./connection";
import { LeaseLostError } from "./errors";
import { Grant, TERM } from "./grant";
import { type Holder, readHolder } from "./info";
import * as input from "./input";
import type { Duration, Work } from "./input";
import { RUN_OPTIONS, type RunOptions } from "./job";
import { Lease } from "./lease";
import { log } from "./log";
import { Request } from "./message";
import { invoke, watch } from "./native";

export interface ElectionOptions {
  /** How long a leader that dies keeps its place. The default is 30 s. */
  ttl?: Duration | undefined;
  /** Stops the renewals once the leader's event loop has been blocked for this long. The default is no limit. */
  maxStall?: Duration | undefined;
  /** One line of text that others can read, such as the leader's address. */
  note?: string | undefined;
}

const OPTIONS = { ttl: input.ttl, maxStall: input.ttl, note: input.text };

/** Returns whether the leader may start more work. */
function isLeading(term: Grant): boolean {
  try {
    return !term.check();
  } catch (error) {
    if (error instanceof LeaseLostError) {
      return false;
    }
    throw error;
  }
}

/** An election. `leasehold lead` with the same name joins the same one. */
export class Election {
  readonly #connection: Connection;
  readonly #name: string;
  readonly #options: input.Parsed<typeof OPTIONS>;

  /** @internal */
  constructor(connection: Connection, name: unknown, options: unknown) {
    this.#connection = connection;
    this.#name = input.text(name, "the election's name");
    this.#options = input.parseOptions(options, "election", OPTIONS);
  }

  /**
   * Waits until this process leads, through any outage of the store, and runs the work. The work's `signal` aborts when
   * its term starts to end. Once the work has stopped, the process campaigns again. If the work settles while it still
   * leads, it resigns, and the call settles in the same way. After the caller's signal has aborted, it rejects with the
   * reason.
   *
   * The reason of the work's `signal` is a `LeaseLostError` after a loss. It is an `AbortError` if the leader must stop
   * while its lease is still valid, as when renewals are failing. Either way, the process campaigns again even if the
   * work throws.
   */
  lead<T>(work: Work<Lease, T>): Promise<T>;
  lead<T>(options: RunOptions, work: Work<Lease, T>): Promise<T>;
  async lead<T>(...args: unknown[]): Promise<T> {
    const [options, work] = input.optionsAndWork<Lease, T>(args, "lead");
    const { signal } = input.parseOptions(options, "lead", RUN_OPTIONS);
    for (;;) {
      const term = await this.#campaign(signal);
      const stalls = invoke("watchStalls", term.handle, new Request().duration(this.#options.maxStall));
      const stopWatching = watch(stalls.number(), false, () => undefined);
      try {
        signal?.throwIfAborted();
        if (isLeading(term)) {
          const value = await work(new Lease(term));
          // An abort ends the call in the same way on the leader and on every candidate.
          signal?.throwIfAborted();
          if (isLeading(term)) {
            return value;
          }
        }
      } catch (error) {
        if (isLeading(term)) {
          throw error;
        }
        if (!(error instanceof LeaseLostError) && (error as Partial<Error> | null)?.name !== "AbortError") {
          log("warn", `the leader of ${this.#name} has failed as its term ended`, error);
        }
      } finally {
        stopWatching();
        await this.#resign(term);
      }
    }
  }

  /** Asks the store who leads, without joining. The answer may be out of date at once. */
  async leader(): Promise<Holder | undefined> {
    return (await this.#connection.call("leader", new Request().text(this.#name))).list(readHolder)[0];
  }

  async #campaign(signal: AbortSignal | undefined): Promise<Grant> {
    const request = new Request().text(this.#name).duration(this.#options.ttl).text(this.#options.note);
    const reply = await this.#connection.call("campaign", request, signal);
    const locks = [{ name: this.#name, token: reply.number() }];
    return new Grant(TERM, locks, reply.number(), { signal, keepsAlive: true });
  }

  /** Only logs a failure, since the term is over in any case. The engine has logged a loss. */
  async #resign(term: Grant): Promise<void> {
    try {
      await term.end("resign");
    } catch (error) {
      if (!(error instanceof LeaseLostError)) {
        log("warn", `the term of ${this.#name} did not end cleanly`, error);
      }
    }
  }
}
