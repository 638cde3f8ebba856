// One use of leases that belong to a transaction. It has a signal of its own, because they outlast it.

import { follow } from "../abort";
import { LeaseLostError } from "../errors";
import { type Grant, type Held, workFailed } from "../grant";

/** @internal */
export class Block implements Held {
  readonly locks: Held["locks"];
  /** They may have further locks. */
  readonly grants: Grant[];
  readonly #callersSignal: AbortSignal | undefined;
  readonly #leave: (() => Promise<void>) | undefined;
  readonly #controller = new AbortController();

  constructor(locks: Held["locks"], grants: Grant[], signal: AbortSignal | undefined, leave?: () => Promise<void>) {
    this.locks = locks;
    this.grants = grants;
    this.#callersSignal = signal;
    this.#leave = leave;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  check(): boolean {
    for (const grant of this.grants) {
      grant.check();
    }
    return false;
  }

  interrupt(reason: unknown): void {
    this.#controller.abort(reason);
  }

  /** Runs the work, while the signal follows that of the caller and those of the grants. */
  async follow<T>(work: () => Promise<T>): Promise<T> {
    const stopFollowing = follow(this.#controller, [this.#callersSignal, ...this.grants.map(({ signal }) => signal)]);
    try {
      return await work();
    } catch (error) {
      this.interrupt(workFailed());
      throw error;
    } finally {
      stopFollowing();
    }
  }

  /** Runs the work of a lock, which fails if a lease is lost, and then lets the next block in. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await this.follow(async () => {
        this.#callersSignal?.throwIfAborted();
        this.check();
        const value = await work().catch((error: unknown) => {
          throw this.#lossOr(error);
        });
        this.check();
        return value;
      });
    } finally {
      await this.#leave?.();
    }
  }

  #lossOr(error: unknown): unknown {
    try {
      this.check();
    } catch (loss) {
      if (!(error instanceof LeaseLostError)) {
        return Object.assign(loss as Error, { cause: error });
      }
    }
    return error;
  }
}
