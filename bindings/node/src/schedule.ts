// Runs a job in each of its periods. The engine decides when, and this asks it for one run after another.

import type { Work } from "./input";
import { BegunRun, type JobRun } from "./job-run";
import { log } from "./log";
import { Request } from "./message";
import { call, invoke, NO_HANDLE } from "./native";

/** A longer timer would fire at once. */
const MAX_TIMER_MILLIS = 2 ** 31 - 1;

/** A job that runs in each of its periods. It keeps the process alive until it is stopped or its client is closed. */
export class Schedule implements AsyncDisposable {
  readonly #handle: number;
  readonly #stopGrace: number;
  readonly #interrupt = new AbortController();
  readonly #ended: Promise<void>;

  /** @internal */
  constructor(name: string, handle: number, stopGrace: number, work: Work<JobRun, unknown>) {
    this.#handle = handle;
    this.#stopGrace = stopGrace;
    this.#ended = this.#loop(name, work).catch((error: unknown) => {
      log("error", `the schedule of ${name} has ended`, error);
    });
  }

  /**
   * Starts no further run, and resolves once the run in progress has ended. If that takes longer than `stopGrace`, the
   * run's signal aborts, and another host takes over without using a retry. The work itself must not await this.
   */
  async stop(): Promise<void> {
    invoke("stopSchedule", this.#handle);
    const interrupt = (): void => {
      this.#interrupt.abort(new DOMException("the schedule was stopped", "AbortError"));
    };
    const timer = setTimeout(interrupt, Math.min(this.#stopGrace, MAX_TIMER_MILLIS));
    await this.#ended;
    clearTimeout(timer);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  async #loop(name: string, work: Work<JobRun, unknown>): Promise<void> {
    const { signal } = this.#interrupt;
    let previous = NO_HANDLE;
    for (;;) {
      const reply = await call("nextRun", this.#handle, new Request().number(previous));
      if (!reply.flag()) {
        invoke("stopSchedule", this.#handle);
        return;
      }
      const begun = new BegunRun(reply, signal);
      previous = begun.grant.handle;
      try {
        await begun.perform(work);
      } catch (error) {
        if (signal.aborted) {
          log("warn", `the job ${name} was interrupted because its schedule is stopped`);
        } else {
          log("error", `the job ${name} has failed`, error);
        }
      }
    }
  }
}
