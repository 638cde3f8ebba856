// One run of a job, from its grant to its record.

import { onAbort } from "./abort";
import type { Use } from "./db/database";
import type { Scope } from "./db/scope";
import { join, type Outcome, transact } from "./db/transaction";
import { describeFailure, isCausedByLoss } from "./failure";
import { Grant } from "./grant";
import * as input from "./input";
import type { AnyWork } from "./input";
import { Lease } from "./lease";
import { type Reply, Request } from "./message";
import { invoke, NO_HANDLE } from "./native";

/** A run of a job, as its work receives it. */
export class JobRun extends Lease {
  /** The number of this run among the attempts at its period or key, on all hosts, from 1. */
  readonly attempt: number;
  /** When the run's period began. Name the work by it, because a takeover may start after the period has ended. */
  readonly periodStart: Date | undefined;
  /** The date of that in the job's time zone, such as `2027-02-01`. */
  readonly periodDate: string | undefined;
  readonly #handle: number;

  /** @internal */
  constructor(grant: Grant, reply: Reply) {
    super(grant);
    this.#handle = grant.handle;
    this.attempt = reply.number();
    const start = reply.duration();
    this.periodStart = start === undefined ? undefined : new Date(Math.round(start));
    this.periodDate = reply.optionalText();
  }

  /** Sets what is recorded if the work throws, instead of the error's class. Anyone who can read the store can read it. */
  setFailureReason(reason: string): void {
    // A reason that was cut in the middle of a character must not cause another failure.
    const whole: unknown = typeof reason === "string" ? reason.toWellFormed() : reason;
    invoke("setFailureReason", this.#handle, new Request().text(input.text(whole, "the reason")));
  }
}

/** Returns the request of `endJob`. `failure` is not set for a success. */
function ending(failure?: { reason: string; isStopped: boolean; isDueToLoss: boolean }): Request {
  const request = new Request().text(failure?.reason).duration(undefined);
  return request.flag(failure?.isStopped ?? false).flag(failure?.isDueToLoss ?? false);
}

/**
 * A run that has begun.
 * @internal
 */
export class BegunRun {
  readonly grant: Grant;
  readonly run: JobRun;
  readonly #signal: AbortSignal | undefined;
  readonly #use: Use | undefined;
  /** The work whose transaction the run joins. */
  readonly #parent: Scope | undefined;

  /** Reads what `job::describe_run` writes after its flag. */
  constructor(reply: Reply, signal: AbortSignal | undefined, use: Use | undefined, parent?: Scope) {
    this.grant = Grant.read(reply, { signal, keepsAlive: true });
    this.run = new JobRun(this.grant, reply);
    this.#signal = signal;
    this.#use = use;
    this.#parent = parent;
  }

  /** Does the work, and finishes the run. `abandoned` says that the work was given up while it still runs. */
  async perform<T>(work: AnyWork<JobRun, T>, abandoned?: AbortSignal): Promise<Outcome<T>> {
    this.grant.deliver();
    const complete = async (...tx: [] | [unknown]): Promise<T> => {
      const value = await work(this.run, ...tx);
      // Work that returns after an abort has probably stopped halfway.
      this.#signal?.throwIfAborted();
      return value;
    };
    let outcome: Outcome<T>;
    try {
      if (!this.#use) {
        outcome = { ran: true, value: await complete() };
      } else if (this.#parent) {
        outcome = await join(this.#parent, this.grant, this.#use, { work: (tx) => complete(tx) });
      } else {
        outcome = await transact(this.grant, this.#use, { work: (tx) => complete(tx), abandoned });
      }
    } catch (error) {
      const isStopped = this.#signal?.aborted ?? false;
      const reason = describeFailure(error);
      // Work that obeys a stop has no error of its own to record.
      const failure = isStopped && reason === "AbortError" ? "stopped" : reason;
      const request = ending({ reason: failure, isStopped, isDueToLoss: isCausedByLoss(error) });
      throw await this.grant.fail(error, "endJob", request);
    }
    if (this.#parent) {
      await this.#parent.outer.afterEnd(() => this.#endJoined());
    } else {
      await this.#succeed();
    }
    return outcome;
  }

  /** The engine knows whether the transaction has committed, and records a failure if not. */
  async #endJoined(): Promise<void> {
    try {
      await this.#succeed();
    } finally {
      // The caller has its outcome, so nobody stands by for another attempt. Without a client, this only frees the run.
      invoke("beginJobAfter", NO_HANDLE, new Request().number(this.grant.handle));
    }
  }

  /** While the store is down, this lasts for the job's standby time. An abort cuts that to one TTL. */
  async #succeed(): Promise<void> {
    const ended = this.grant.end("endJob", ending());
    const stopListening = this.#signal && onAbort(this.#signal, () => invoke("hurryJobEnd", this.grant.handle));
    try {
      await ended;
    } finally {
      stopListening?.();
    }
  }
}
