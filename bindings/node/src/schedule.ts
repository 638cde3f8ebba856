// Runs a job in each of its periods. The engine decides when, and this asks it for one run after another.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Work } from "./input";
import { BegunRun, type JobRun } from "./job-run";
import { log } from "./log";
import { Request } from "./message";
import { call, invoke, NO_HANDLE } from "./native";

/** A longer timer would fire at once. */
const MAX_TIMER_MILLIS = 2 ** 31 - 1;
/** How long a run may go on after its signal has aborted, before that is logged. */
const INTERRUPT_WAIT_MILLIS = 3000;

/** A job that runs in each of its periods. It keeps the process alive until it is stopped or its client is closed. */
export class Schedule implements AsyncDisposable {
  readonly #name: string;
  readonly #handle: number;
  readonly #stopGrace: number;
  readonly #interrupt = new AbortController();
  /** It is set inside the work. */
  readonly #inWork = new AsyncLocalStorage<true>();
  readonly #ended: Promise<void>;

  /** @internal */
  constructor(name: string, handle: number, stopGrace: number, work: Work<JobRun, unknown>) {
    this.#name = name;
    this.#handle = handle;
    this.#stopGrace = stopGrace;
    this.#ended = this.#loop(name, work).catch((error: unknown) => {
      log("error", `the schedule of ${name} has ended`, error);
    });
  }

  /**
   * Starts no further run, and resolves once the run in progress has ended. If that takes longer than `stopGrace`, the
   * run's signal aborts, and another host takes over without using a retry. Called from the work itself, this only stops
   * the schedule.
   */
  async stop(): Promise<void> {
    invoke("stopSchedule", this.#handle);
    if (this.#inWork.getStore()) {
      return;
    }
    const warn = (): void => {
      log("warn", `the job ${this.#name} ignores its signal, and keeps its lock until its work ends`);
    };
    const interrupt = (): void => {
      this.#interrupt.abort(new DOMException("the schedule was stopped", "AbortError"));
      timer = setTimeout(warn, INTERRUPT_WAIT_MILLIS);
    };
    let timer = setTimeout(interrupt, Math.min(this.#stopGrace, MAX_TIMER_MILLIS));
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
        await begun.perform((run) => this.#inWork.run(true, work, run));
      } catch (error) {
        if (signal.aborted) {
          log("warn", `the job ${name} was interrupted because its schedule is stopped`);
        } else {
          log("error", `the job ${name} has failed`, error);
        }
      } finally {
        // While it is enabled, it slows down every promise of the process.
        this.#inWork.disable();
      }
    }
  }
}
