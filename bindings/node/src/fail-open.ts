// Locks whose work goes on without a lease if the store is unreachable. The engine decides when that is the case.

import { follow } from "./abort";
import { FailedOpen } from "./acquire";
import type { StoreError } from "./errors";
import { workFailed } from "./grant";
import * as input from "./input";
import type { Work } from "./input";
import type { AcquiredLease, Lease } from "./lease";
import type { AcquireOptions, LockOutcome } from "./lock-options";

/**
 * What a fail-open lock gives instead of a lease if the store is unreachable. It excludes nobody, and is never lost, so
 * `maxHold` does not abort its signal.
 */
export class Unprotected {
  /** The name of the lock that is not held. */
  readonly name: string;
  /** There is no fencing token. `token === undefined` tells this from a lease. */
  readonly token: undefined = undefined;
  /** Why the store counts as unreachable. */
  readonly error: StoreError;
  /** Aborts when the work throws, the connection of `db` around it dies, or the signal that was passed to the call aborts. */
  readonly signal: AbortSignal;

  /** @internal */
  constructor(name: string, error: StoreError, signal: AbortSignal) {
    this.name = name;
    this.error = error;
    this.signal = signal;
  }

  /** Returns `undefined`, where a lease returns its token. It never throws. */
  check(): undefined {
    return this.token;
  }
}

/** What a fail-open lock's `acquire` gives instead of a lease. It is released in the same ways, without a request. */
export class AcquiredUnprotected extends Unprotected implements AsyncDisposable {
  readonly #stopFollowing: () => void;

  /** @internal */
  constructor(name: string, error: StoreError, signal: AbortSignal | undefined) {
    const controller = new AbortController();
    super(name, error, controller.signal);
    this.#stopFollowing = follow(controller, [signal]);
  }

  release(): Promise<void> {
    this.#stopFollowing();
    return Promise.resolve();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

/** The `Lock` that a `FailOpenLock` tries first. */
interface ProtectedLock {
  run<T>(options: AcquireOptions, work: Work<Lease, T>): Promise<T>;
  tryRun<T>(options: AcquireOptions, work: Work<Lease, T>): Promise<LockOutcome<T>>;
  acquire(options?: AcquireOptions): Promise<AcquiredLease>;
  tryAcquire(options?: AcquireOptions): Promise<AcquiredLease | undefined>;
}

/** Returns the store's error if the lock has failed open, and throws any other error. */
function outageOf(error: unknown, options: AcquireOptions | undefined): StoreError {
  if (!(error instanceof FailedOpen)) {
    throw error;
  }
  options?.signal?.throwIfAborted();
  return error.outage;
}

/** Returns the arguments of `run` or `tryRun`. The lock checks the options. */
function readArguments<T>(args: unknown[], method: string): [AcquireOptions, Work<Lease | Unprotected, T>] {
  const [options = {}, work] = input.optionsAndWork<Lease | Unprotected, T>(args, method);
  return [options as AcquireOptions, work];
}

/**
 * A lock for work that is better done twice than not at all. Only an unreachable store opens it: a busy lock, a refused
 * login and the loss of a lease have their usual effects.
 */
export class FailOpenLock {
  readonly #lock: ProtectedLock;
  readonly #name: string;

  /** @internal */
  constructor(lock: ProtectedLock, name: string) {
    this.#lock = lock;
    this.#name = name;
  }

  /** Like `Lock.run`, but the work gets an `Unprotected` if the store is unreachable. */
  run<T>(work: Work<Lease | Unprotected, T>): Promise<T>;
  run<T>(options: AcquireOptions, work: Work<Lease | Unprotected, T>): Promise<T>;
  async run<T>(...args: unknown[]): Promise<T> {
    const [options, work] = readArguments<T>(args, "run");
    try {
      return await this.#lock.run(options, work);
    } catch (error) {
      return await this.#runUnprotected(outageOf(error, options), options, work);
    }
  }

  /** Like `run`, but skips the work if this lock is busy. */
  tryRun<T>(work: Work<Lease | Unprotected, T>): Promise<LockOutcome<T>>;
  tryRun<T>(options: AcquireOptions, work: Work<Lease | Unprotected, T>): Promise<LockOutcome<T>>;
  async tryRun<T>(...args: unknown[]): Promise<LockOutcome<T>> {
    const [options, work] = readArguments<T>(args, "tryRun");
    try {
      return await this.#lock.tryRun(options, work);
    } catch (error) {
      return { ran: true, value: await this.#runUnprotected(outageOf(error, options), options, work) };
    }
  }

  /** Like `Lock.acquire`, but resolves to an `AcquiredUnprotected` if the store is unreachable. */
  async acquire(options?: AcquireOptions): Promise<AcquiredLease | AcquiredUnprotected> {
    try {
      return await this.#lock.acquire(options);
    } catch (error) {
      return new AcquiredUnprotected(this.#name, outageOf(error, options), options?.signal);
    }
  }

  /** Like `acquire`, but resolves to `undefined` if the lock is busy. */
  async tryAcquire(options?: AcquireOptions): Promise<AcquiredLease | AcquiredUnprotected | undefined> {
    try {
      return await this.#lock.tryAcquire(options);
    } catch (error) {
      return new AcquiredUnprotected(this.#name, outageOf(error, options), options?.signal);
    }
  }

  async #runUnprotected<T>(
    outage: StoreError,
    options: AcquireOptions | undefined,
    work: Work<Unprotected, T>,
  ): Promise<T> {
    const controller = new AbortController();
    const stopFollowing = follow(controller, [options?.signal]);
    try {
      return await work(new Unprotected(this.#name, outage, controller.signal));
    } catch (error) {
      controller.abort(workFailed());
      throw error;
    } finally {
      stopFollowing();
    }
  }
}
