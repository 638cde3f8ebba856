// Asks the store for a lock.

import type { Connection } from "./connection";
import { readError, StoreError } from "./errors";
import type { Identity } from "./identity";
import * as input from "./input";
import { type Reply, Request } from "./message";
import { NO_HANDLE } from "./native";

/** @internal */
export const LOCK_OPTIONS = {
  ttl: input.ttl,
  maxHold: input.duration,
  atLeast: input.durationWithUnit,
  note: input.text,
  fair: input.flag,
};

/** Starts the reply to an acquire that has failed open. See `Acquired` in `bindings/native`. */
const UNPROTECTED = 2;

/** @internal */
export interface WantedLock {
  readonly kind: "mutex" | "read" | "write" | "semaphore" | "all";
  readonly names: readonly string[];
  readonly permits?: number;
  readonly options: input.Parsed<typeof LOCK_OPTIONS>;
  /** The scope within which the lock is reentrant. */
  readonly identity?: Identity | undefined;
  /** If set, a call that finds the store unreachable throws a `FailedOpen`. */
  readonly failsOpen?: boolean;
}

/** @internal */
export interface Waiting {
  readonly wait: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** Set if the caller discards the error of a busy lock. One attempt then saves the request that names the holder. */
  readonly ignoresHolder?: boolean | undefined;
  /** How long the caller has waited before this, which the error of a timeout includes. */
  readonly waited?: number;
  /** Set if `wait` is the limit that a transaction has given to a wait without one. The error of a timeout says so. */
  readonly isDefaultLimit?: boolean;
}

/**
 * Ends a lock's call, before its work, when the engine has failed open. The call's `FailOpenLock` always catches it.
 * @internal
 */
export class FailedOpen extends Error {
  readonly outage: StoreError;

  constructor(outage: StoreError) {
    super(outage.message);
    this.outage = outage;
  }
}

/**
 * Writes what `lease::read_description` reads.
 * @internal
 */
export function describeLock(request: Request, { kind, names, permits = 0, options }: WantedLock): Request {
  const { ttl, maxHold, atLeast, note, fair = false } = options;
  const releasesInBackground = false;
  request.number(names.length);
  for (const name of names) {
    request.text(name);
  }
  request.text(kind).number(permits);
  return request.duration(ttl).duration(maxHold).duration(atLeast).text(note).flag(fair).flag(releasesInBackground);
}

/**
 * Returns the reply that has the lease. A busy lock is an error, even with a wait of zero.
 * @internal
 */
export async function acquire(connection: Connection, lock: WantedLock, waiting: Waiting): Promise<Reply> {
  const { identity, failsOpen = false } = lock;
  const { wait, signal, waited, isDefaultLimit = false, ignoresHolder = false } = waiting;
  const request = describeLock(new Request(), lock);
  if (ignoresHolder && wait === 0) {
    request.text("TRY_OR_FAIL").duration(wait);
  } else if (isDefaultLimit) {
    request.text("LIMITED").duration(wait).duration(waited ?? 0);
  } else if (waited === undefined) {
    request.text("WAIT").duration(wait);
  } else {
    request.text("CONTINUED").duration(wait).duration(waited);
  }
  signal?.throwIfAborted();
  request.flag(failsOpen).number(identity ? await identity.handle() : NO_HANDLE);
  const reply = await connection.call("acquire", request, signal);
  if (reply.number() === UNPROTECTED) {
    const error = readError(reply);
    throw error instanceof StoreError ? new FailedOpen(error) : error;
  }
  return reply;
}
