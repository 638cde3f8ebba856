// Watches the statements of a transaction: those that are pending when work returns, and the time between them.

import * as timers from "node:timers";

import { MAX_TIMER_MILLIS } from "../abort";

/** A test's fake clock must neither keep a commit waiting nor end a transaction, so this keeps the real functions. */
const { clearTimeout, setImmediate, setTimeout } = timers;

/**
 * The statements and the joined work that one piece of work has started, and that have not settled.
 * @internal
 */
export class Pending {
  #count = 0;
  #onNone: (() => void) | undefined;

  /** Returns the function to call when the statement has settled. */
  add(): () => void {
    this.#count++;
    return () => {
      if (--this.#count === 0) {
        this.#onNone?.();
      }
    };
  }

  /** Waits until nothing is pending. Returns `false` if that takes longer than `limit`. */
  async drain(limit: number): Promise<boolean> {
    let timer: NodeJS.Timeout | undefined;
    return await new Promise<boolean>((resolve) => {
      const check = (): void => {
        if (this.#count === 0) {
          resolve(true);
        } else {
          timer ??= setTimeout(resolve, Math.min(limit, MAX_TIMER_MILLIS), false).unref();
        }
      };
      // An ORM sends a query several promises after its call, and the next one several promises after the last result.
      this.#onNone = (): void => void setImmediate(check);
      this.#onNone();
    }).finally(() => {
      this.#onNone = undefined;
      clearTimeout(timer);
    });
  }
}

/**
 * How long before the server the client ends an idle transaction. A rollback keeps the connection, whereas the pool of
 * Prisma 6 never replaces one that the server has closed.
 */
const headStart = (limit: number): number => Math.min(limit / 10, 500);

/**
 * Notices that a connection has had no statement for almost as long as the server allows.
 * @internal
 */
export class IdleTimer {
  #statements = 0;
  #timer: NodeJS.Timeout | undefined;

  start(limit: number, onIdle: () => void): void {
    const expire = (): void => {
      if (this.#statements === 0) {
        this.stop();
        onIdle();
      }
    };
    this.#timer = setTimeout(expire, Math.min(limit - headStart(limit), MAX_TIMER_MILLIS)).unref();
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Returns the function to call when the statement has settled. */
  addStatement(): () => void {
    this.#statements++;
    return () => {
      this.#statements--;
      this.#timer?.refresh();
    };
  }
}
