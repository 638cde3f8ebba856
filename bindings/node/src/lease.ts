// What user code gets while it holds a lock.

import type { Held } from "./grant";
import { Request } from "./message";
import type { Operation } from "./native";

/** A held lock. The engine renews it on its own thread, also while the event loop is blocked. */
export class Lease {
  /** The lock's name. With several locks, it is the first in sorted order. */
  readonly name: string;
  /** The fencing token, which is higher than that of every earlier holder of this lock. */
  readonly token: number;
  readonly #grant: Held;

  /** @internal */
  constructor(grant: Held) {
    this.name = grant.locks[0].name;
    this.token = grant.locks[0].token;
    this.#grant = grant;
  }

  /** The fencing token of each lock, by name. */
  get tokens(): ReadonlyMap<string, number> {
    return new Map(this.#grant.locks.map(({ name, token }) => [name, token]));
  }

  /**
   * Aborts when the lease is lost, the work throws, a leader's term ends, the connection of `db` dies, or the signal
   * that was passed to the call aborts. It cannot fire by itself while the event loop is blocked, so call `check()`
   * after synchronous work.
   *
   * After a loss, its reason is a `LeaseLostError`. If the work throws, it aborts before the release. The release of
   * work that has succeeded does not abort it.
   */
  get signal(): AbortSignal {
    return this.#grant.signal;
  }

  /**
   * Returns the fencing token, or aborts the signal and throws a `LeaseLostError`. It reads the local clock and makes no
   * request, so call it before each write.
   */
  check(): number {
    this.#grant.check();
    return this.token;
  }
}

/** A lease that its holder must release, with `release()` or `await using`. */
export class AcquiredLease extends Lease implements AsyncDisposable {
  readonly #release: (operation: Operation) => Promise<void>;
  #released: Promise<void> | undefined;

  /** @internal */
  constructor(held: Held, release: (operation: Operation) => Promise<void>) {
    super(held);
    this.#release = release;
  }

  /**
   * Releases the lock. Rejects with a `LeaseLostError` if it was lost before, and with a `StoreError` if the store
   * fails. A second call does nothing.
   */
  async release(): Promise<void> {
    await this.#end("release");
  }

  /** Like `release`, but only logs a failure of the store, since the block's work is done. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#end("releaseAfterWork");
  }

  async #end(operation: Operation): Promise<void> {
    if (this.#released !== undefined) {
      // The first call reports the result.
      await this.#released.catch(() => undefined);
      return;
    }
    this.#released = this.#release(operation);
    await this.#released;
  }
}

/**
 * Returns the request of a release.
 * @internal
 */
export function withoutCooldown(): Request {
  return new Request().duration(undefined);
}
