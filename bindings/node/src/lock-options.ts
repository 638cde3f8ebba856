// What a lock is given, and what a try gives back.

import type { Holder } from "./info";
import type { Duration } from "./input";
import type { Ran } from "./job";

export interface LockOptions {
  /** How long the lock stays held after this process dies. It is renewed until then. The default is 30 s. */
  ttl?: Duration | undefined;
  /** When the renewals stop, so that a process that hangs does not keep the lock forever. */
  maxHold?: Duration | undefined;
  /** Keeps others out for this long from the grant, even if the lock is released sooner. It needs a unit, as in `"5m"`. */
  atLeast?: string | undefined;
  /** One line of text that others see beside the holder. */
  note?: string | undefined;
  /** Grants the lock in strict order of arrival. Between processes, that covers the first 16 waiters of each client. */
  fair?: boolean | undefined;
}

export interface AcquireOptions {
  /** How long to wait for a busy lock. `0` makes one attempt. The default is no limit, or `0` for a `try` method. */
  wait?: Duration | undefined;
  /**
   * Ends the wait, which then rejects with the signal's reason. After the grant, it aborts `lease.signal`. The lock
   * then stays held until the work has settled.
   */
  signal?: AbortSignal | undefined;
}

/** The lock was busy, so the work has not started. */
export interface LockBusy {
  readonly ran: false;
  /** The holder, if there is one and it is known. */
  readonly holder: Holder | undefined;
  /** The time until the lock's cooldown ends, in milliseconds, if it has one. */
  readonly cooldown: number | undefined;
}

export type LockOutcome<T> = Ran<T> | LockBusy;
