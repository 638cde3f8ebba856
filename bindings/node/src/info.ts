// What a store reports about a lock.

import type { Reply } from "./message";

/** A process that holds a lock or waits for it. */
export interface Holder {
  readonly host: string;
  readonly user: string;
  readonly pid: number;
  readonly program: string;
  readonly note: string | undefined;
  /** The fencing token. A waiter and another library's client have none. */
  readonly token: number | undefined;
  /** For how long it has held or waited, in milliseconds. */
  readonly age: number;
  /** The time until it expires unless it is renewed, in milliseconds. */
  readonly remaining: number;
}

/** The state of a lock at one moment. */
export interface Snapshot {
  readonly holders: readonly Holder[];
  readonly waiters: readonly Holder[];
  /** The time until the lock's cooldown ends, in milliseconds, if it has one. */
  readonly cooldown: number | undefined;
  /** The limit in force, if it is a semaphore: the lowest among its holders and waiters. */
  readonly limit: number | undefined;
}

/** @internal */
export function readHolder(reply: Reply): Holder {
  return {
    host: reply.text(),
    user: reply.text(),
    pid: reply.number(),
    program: reply.text(),
    note: reply.text() || undefined,
    token: reply.number() || undefined,
    age: reply.duration() ?? 0,
    remaining: reply.duration() ?? 0,
  };
}

/** @internal */
export function readSnapshot(reply: Reply): Snapshot {
  return {
    holders: reply.list(readHolder),
    waiters: reply.list(readHolder),
    cooldown: reply.duration(),
    limit: reply.number() || undefined,
  };
}
