// A connection, from the time that it is borrowed until it is given back.

import { MAX_TIMER_MILLIS, unlessAborted } from "../abort";
import { Request } from "../message";
import { invoke, NO_HANDLE } from "../native";
import { IdleTimer } from "./activity";
import type { Borrowed, Pool, Result } from "./pool";
import { outsideWork } from "./work-context";

/**
 * How long the work with this name waits for a connection.
 * @internal
 */
export interface PoolWait {
  readonly name: string;
  /** The engine's limit, which leaves time to open a connection. */
  readonly millis: number;
  /** The call's own wait. If it is shorter, it applies to a pool that is full. Zero only declines to wait for a holder. */
  readonly own?: number | undefined;
}

/** Rejects once the wait has run out. `timers` gets the timers for that. */
async function refuse(pool: Pool, { name, millis, own }: PoolWait, timers: NodeJS.Timeout[]): Promise<never> {
  const waited = await new Promise<number>((resolve) => {
    timers.push(setTimeout(resolve, Math.min(millis, MAX_TIMER_MILLIS), millis));
    if (own !== undefined && own > 0 && own < millis) {
      const endIfFull = (): void => {
        if (pool.hasQueue()) {
          resolve(own);
        }
      };
      timers.push(setTimeout(endIfFull, own));
    }
  });
  // This operation always fails.
  return invoke("refuseConnection", NO_HANDLE, new Request().text(name).duration(waited)) as never;
}

/** @internal */
export class Session {
  readonly pool: Pool;
  readonly borrowed: Borrowed;
  readonly idle = new IdleTimer();
  /** Aborts when the connection is destroyed. Its reason says more than the driver's errors for later statements. */
  readonly #destroyed = new AbortController();
  readonly #lost = new AbortController();

  private constructor(pool: Pool, borrowed: Borrowed) {
    this.pool = pool;
    this.borrowed = borrowed;
    // pg's pool does not listen to a client that it has lent, so the server could end the process by ending that client.
    borrowed.connection.on("error", this.destroy);
    borrowed.connection.on("end", this.#noticeEnd);
  }

  static async borrow(pool: Pool, wait: PoolWait | undefined, signal?: AbortSignal): Promise<Session> {
    const limit = async <T>(waiting: Promise<T>): Promise<T> => {
      const timers: NodeJS.Timeout[] = [];
      try {
        return await unlessAborted(wait ? Promise.race([waiting, refuse(pool, wait, timers)]) : waiting, signal);
      } finally {
        timers.forEach(clearTimeout);
      }
    };
    return new Session(pool, await outsideWork(() => pool.borrow(limit)));
  }

  /** Tells its statements from those on the pool's other connections. */
  get sender(): unknown {
    return this.borrowed.sender;
  }

  /** Aborts if the connection ends before it is given back, and with it the transaction. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  async execute(sql: string, params: string[], returnsRows: boolean): Promise<Result> {
    return await this.#send(() => this.borrowed.execute(sql, params, returnsRows));
  }

  /** Returns the result as the driver gives it to the application. */
  async query(sql: string): Promise<unknown> {
    return await this.#send(() => this.borrowed.query(sql));
  }

  /** Closes the connection, so that the server rolls back. Statements then fail with `reason`. */
  readonly destroy = (reason?: unknown): void => {
    this.#close(reason);
    this.#lost.abort(reason);
  };

  /** Gives the connection back to the pool, or closes it if it is not as it was found. */
  async end(isClean: boolean): Promise<void> {
    this.borrowed.connection.off("end", this.#noticeEnd);
    if (!isClean) {
      this.#close(undefined);
    } else if (!this.#destroyed.signal.aborted) {
      this.borrowed.connection.off("error", this.destroy);
      await outsideWork(() => this.borrowed.release());
    }
  }

  /** mysql2 gives its error only to the statement in progress, if there is one. Destroying would keep it from that. */
  readonly #noticeEnd = (): void => {
    this.#lost.abort(new Error("the database has closed the connection of the transaction"));
  };

  #close(reason: unknown): void {
    if (!this.#destroyed.signal.aborted) {
      this.#destroyed.abort(reason);
      outsideWork(() => {
        this.borrowed.destroy();
      });
    }
  }

  async #send<T>(send: () => Promise<T>): Promise<T> {
    const { signal } = this.#destroyed;
    signal.throwIfAborted();
    // mysql2 never settles the statement of a connection that is destroyed.
    return await unlessAborted(outsideWork(send), signal).finally(this.idle.addStatement());
  }
}
