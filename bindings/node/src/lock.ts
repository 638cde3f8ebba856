// Locks of every kind: exclusive, read, write, a semaphore's permit, and several at once.

import { acquire, type Waiting, type WantedLock } from "./acquire";
import type { Connection } from "./connection";
import { Block } from "./db/block";
import type { DatabaseWork, Target, Use } from "./db/database";
import { type Claim, defaultLimit } from "./db/kept";
import type { Outer } from "./db/outer";
import { isLeftOver, openScopes, type Scope, scopeOn } from "./db/scope";
import { join, type Outcome, type Plan, transact } from "./db/transaction";
import { BusyError, ConfigError, databaseError, withHint } from "./errors";
import { FailOpenLock } from "./fail-open";
import { Grant } from "./grant";
import * as input from "./input";
import type { AnyWork, Work } from "./input";
import { AcquiredLease, Lease, withoutCooldown } from "./lease";
import type { AcquireOptions, LockOutcome } from "./lock-options";
import { log } from "./log";
import { Request } from "./message";
import { CallSite, refuse } from "./mistakes";
import { invoke, NO_HANDLE } from "./native";

/** The two sides of a read-write lock. */
export interface ReadWriteLock {
  /** Any number of readers hold it together. */
  readonly read: Lock;
  /** A writer holds it alone. */
  readonly write: Lock;
}

/** A lock with the option `db`. */
export interface DatabaseLock<Tx> {
  /** Takes the lock, and commits the work unless the lease is lost. After the commit, it does not reject. */
  run<T>(work: DatabaseWork<Lease, Tx, T>): Promise<T>;
  run<T>(options: AcquireOptions, work: DatabaseWork<Lease, Tx, T>): Promise<T>;
  /** Like `run`, but skips the work if this lock is busy. */
  tryRun<T>(work: DatabaseWork<Lease, Tx, T>): Promise<LockOutcome<T>>;
  tryRun<T>(options: AcquireOptions, work: DatabaseWork<Lease, Tx, T>): Promise<LockOutcome<T>>;
}

/** @internal */
export interface LockDescription extends WantedLock {
  readonly target?: Target | undefined;
  /** Set by `db: false`. */
  readonly isUnrelated: boolean;
}

const PASS_TX =
  "give the lock the work's tx as db; if a limiter or queue that requests share has started it, queue " +
  "AsyncResource.bind(callback) there";
const OLD_SNAPSHOT =
  "write db: false if the lock guards nothing in this database, or else give it the work's tx as db, or use READ COMMITTED";
const PASS_SCOPE = "each call of client.scope() returns another holder; to take a lock again, pass its scope to inner code";
const ACQUIRE_OPTIONS = { wait: input.duration, signal: input.signal };

function valueOf<T>(outcome: Outcome<T>): T {
  if (!outcome.ran) {
    throw new Error("a lock's work counts as done; this is a bug in Leasehold");
  }
  return outcome.value;
}

/** Passes the fences of each grant around the work. There are several if the transaction had some of the names before. */
async function joinAll<T>(parent: Scope, block: Block, grants: Grant[], use: Use, work: Plan<T>["work"]): Promise<T> {
  const [grant, ...others] = grants as [Grant, ...Grant[]];
  const rest: Plan<T>["work"] = (_, scope) => joinAll(scope, block, others, use, work);
  return valueOf(await join(parent, grant, use, { work: others.length === 0 ? work : rest, held: block }));
}

/** Runs work without `db` under a grant that no transaction keeps. */
async function runUnder<T>(grant: Grant, work: AnyWork<Lease, T>): Promise<T> {
  let value: T;
  try {
    value = await work(new Lease(grant));
  } catch (error) {
    throw await grant.fail(error, "release", withoutCooldown());
  }
  await grant.end("releaseAfterWork");
  return value;
}

/** Runs a block without `db` inside a transaction. Its release comes too late to tell its caller of a loss. */
async function runKept<T>(block: Block, work: () => T | PromiseLike<T>): Promise<T> {
  return await block.run(async () => {
    const value = await work();
    await Promise.all(block.grants.map((grant) => grant.confirm()));
    return value;
  });
}

/** Like `runKept`, for a block that lasts until its holder releases it. */
function acquireKept(block: Block): Promise<AcquiredLease> {
  return new Promise((resolve, reject) => {
    const ended = runKept(block, () => {
      return new Promise<void>((leave) => {
        const release = async (): Promise<void> => {
          leave();
          await ended;
        };
        resolve(new AcquiredLease(block, release));
      });
    });
    ended.catch(reject);
  });
}

/** Throws the error for a lock whose fence its own scope holds on another connection. */
function refuseOtherConnection(cause: BusyError): never {
  try {
    // This operation always fails.
    return invoke("refuseOtherConnection", NO_HANDLE, new Request().text(cause.lockName)) as never;
  } catch (refusal) {
    throw Object.assign(refusal as Error, { cause });
  }
}

/** A lock and its options. It holds no state, so it can be kept and shared. Only the lock of a scope is reentrant. */
export class Lock {
  readonly #connection: Connection;
  readonly #description: LockDescription;

  /** @internal */
  constructor(connection: Connection, description: LockDescription) {
    this.#connection = connection;
    this.#description = description;
  }

  /**
   * Takes the lock, runs the work, and releases the lock once the work has settled. Rejects with a `LeaseLostError` if the
   * lease was lost meanwhile, even if the work has returned. If only the release fails, that is logged.
   */
  run<T>(work: Work<Lease, T>): Promise<T>;
  run<T>(options: AcquireOptions, work: Work<Lease, T>): Promise<T>;
  async run<T>(...args: unknown[]): Promise<T> {
    const [options, work] = input.optionsAndWork<Lease, T>(args, "run");
    const { wait, signal } = input.parseOptions(options, "run", ACQUIRE_OPTIONS);
    return await this.#run({ wait, signal }, work, work);
  }

  /** Like `run`, but skips the work if this lock is busy. A `BusyError` that the work throws is passed on. */
  tryRun<T>(work: Work<Lease, T>): Promise<LockOutcome<T>>;
  tryRun<T>(options: AcquireOptions, work: Work<Lease, T>): Promise<LockOutcome<T>>;
  async tryRun<T>(...args: unknown[]): Promise<LockOutcome<T>> {
    const [options, work] = input.optionsAndWork<Lease, T>(args, "tryRun");
    const { wait = 0, signal } = input.parseOptions(options, "tryRun", ACQUIRE_OPTIONS);
    let hasStarted = false as boolean;
    const start: AnyWork<Lease, T> = (...given) => {
      hasStarted = true;
      return work(...given);
    };
    try {
      return { ran: true, value: await this.#run({ wait, signal }, start, work) };
    } catch (error) {
      if (hasStarted || !(error instanceof BusyError)) {
        throw error;
      }
      return { ran: false, holder: error.holder, cooldown: error.cooldown };
    }
  }

  /**
   * Takes the lock for `await using`, or for code that cannot be one function. It is renewed until it is released. Inside
   * work with `db`, an exclusive lock also stays held until that transaction has ended.
   */
  async acquire(options?: AcquireOptions): Promise<AcquiredLease> {
    const { wait, signal } = input.parseOptions(options, "acquire", ACQUIRE_OPTIONS);
    return await this.#acquire({ wait, signal });
  }

  /** Like `acquire`, but resolves to `undefined` if the lock is busy. */
  async tryAcquire(options?: AcquireOptions): Promise<AcquiredLease | undefined> {
    const { wait = 0, signal } = input.parseOptions(options, "tryAcquire", ACQUIRE_OPTIONS);
    try {
      return await this.#acquire({ wait, signal, ignoresHolder: true });
    } catch (error) {
      if (error instanceof BusyError) {
        return undefined;
      }
      throw error;
    }
  }

  /**
   * Returns the same lock, for work that goes on without it if the store is unreachable. Throws a `ConfigError` for a
   * lock with `db`, whose fence needs a token, and for a lock of several names.
   */
  failOpen(): FailOpenLock {
    const { kind, names, target } = this.#description;
    if (target) {
      throw databaseError("failOpen() does not work with db, whose fence needs a lease", "remove one of the two");
    }
    if (kind === "all") {
      throw new ConfigError("a lock of several names cannot fail open", { hint: "give one name, not an array" });
    }
    const [name] = names as [string];
    return new FailOpenLock(new Lock(this.#connection, { ...this.#description, failsOpen: true }), name);
  }

  async #acquire(waiting: Waiting): Promise<AcquiredLease> {
    if (this.#description.target) {
      throw databaseError("acquire() cannot tell when to commit the transaction of db", "use run(), or remove db");
    }
    const held = await this.#hold(waiting, false);
    if (held instanceof Block) {
      return await acquireKept(held);
    }
    return new AcquiredLease(held, (operation) => held.end(operation, withoutCooldown()));
  }

  /** `given` is the application's own function, which warnings name. */
  async #run<T>(waiting: Waiting, work: AnyWork<Lease, T>, given: AnyWork<Lease, T>): Promise<T> {
    const { target } = this.#description;
    if (target) {
      const use = { ...target, site: new CallSite(given), wait: waiting.wait };
      if (this.#isFencedElsewhere(target)) {
        return await this.#runBehindOwnFence(use, waiting, work);
      }
      return await this.#runInDatabase(use, waiting, work);
    }
    const held = await this.#hold(waiting, true);
    return await (held instanceof Block ? runKept(held, () => work(new Lease(held))) : runUnder(held, work));
  }

  /** Takes a lock without `db`. If it is a block, the transaction in the caller's context has its leases. */
  async #hold(waiting: Waiting, keepsAlive: boolean): Promise<Block | Grant> {
    const { kind, isUnrelated } = this.#description;
    const outer = isUnrelated ? undefined : openScopes()[0]?.outer;
    // A semaphore has no name that a transaction could keep.
    if (!outer || kind === "semaphore") {
      return await this.#take(waiting, keepsAlive);
    }
    this.#refuseOldSnapshot(outer);
    const held = await outer.locks.enter(this.#claim(waiting, keepsAlive));
    if (held instanceof Grant) {
      held.deliver();
    }
    return held;
  }

  /** A scope that has passed the lock's fence in this transaction knows that the snapshot is new enough. */
  #refuseOldSnapshot(outer: Outer): void {
    const lock = this.#description;
    if (outer.hasSnapshot && !(lock.identity && outer.locks.hasOwnFence(this.#connection, lock))) {
      refuse({ mistake: "old-snapshot", details: { name: lock.names.join(", "), advice: OLD_SNAPSHOT } });
    }
  }

  async #runInDatabase<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const parent = use.owner?.sender();
    if (!parent) {
      this.#refuseInsideWork(use);
      return await this.#commit(use, waiting, work);
    }
    return await parent.inTurn(waiting.signal, async (signal) => {
      const block = await parent.outer.locks.join(this.#claim({ wait: waiting.wait, signal }, true), waiting.signal);
      return await block.run(() => joinAll(parent, block, block.grants, use, (tx) => work(new Lease(block), tx)));
    });
  }

  /** Only the caller knows whether it is a part of the work in its context, or another request's callback. */
  #refuseInsideWork({ pool, site }: Use): void {
    if (isLeftOver(pool)) {
      refuse(site.finding("leftover-work", { advice: PASS_TX }));
    }
    if (scopeOn(pool)) {
      refuse(site.finding("inferred-join", { name: this.#description.names.join(", "), advice: PASS_TX }));
    }
  }

  /** Returns whether the lock is reentrant, and its caller has passed its fence in a transaction that it will not join. */
  #isFencedElsewhere({ owner }: Target): boolean {
    const lock = this.#description;
    if (!lock.identity) {
      return false;
    }
    const joined = owner?.outer;
    return openScopes().some(({ outer }) => outer !== joined && outer.locks.hasOwnFence(this.#connection, lock));
  }

  /**
   * The scope gets its lease again at once, but the caller's transaction has locked the row of the fence. Only the
   * database knows whether this connection needs the same row, so the call makes one attempt at it.
   */
  async #runBehindOwnFence<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    let hasStarted = false as boolean;
    const start: AnyWork<Lease, T> = (...given) => {
      hasStarted = true;
      return work(...given);
    };
    try {
      return await this.#runInDatabase({ ...use, wait: 0 }, waiting, start);
    } catch (error) {
      if (hasStarted || !(error instanceof BusyError)) {
        throw error;
      }
      return refuseOtherConnection(error);
    }
  }

  async #commit<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const grant = await this.#take(waiting, true);
    const start = (tx: unknown, { outer }: Scope): T | PromiseLike<T> => {
      outer.locks.addOutermost(this.#connection, this.#description, grant);
      return work(new Lease(grant), tx);
    };
    let value: T;
    try {
      value = valueOf(await transact(grant, use, { work: start }));
    } catch (error) {
      throw await grant.fail(error, "release", withoutCooldown());
    }
    try {
      await grant.end("releaseAfterWork");
    } catch (error) {
      // The caller would take an error for a rollback, and repeat the work.
      log("warn", `${grant.locks[0].name} was not released cleanly after its commit`, error);
    }
    return value;
  }

  #claim({ wait, signal, ignoresHolder }: Waiting, keepsAlive: boolean): Claim {
    return { client: this.#connection, lock: this.#description, wait, signal, ignoresHolder, keepsAlive };
  }

  /** Takes the lock in the store, even if a transaction of the caller keeps it. */
  async #take({ wait, signal, ignoresHolder }: Waiting, keepsAlive: boolean): Promise<Grant> {
    const lock = this.#description;
    const isInTransaction = !lock.isUnrelated && openScopes().length > 0;
    const isInOtherScope = lock.identity?.isNested ?? false;
    let limit = wait;
    if (wait === undefined && (isInTransaction || isInOtherScope)) {
      signal?.throwIfAborted();
      limit = await defaultLimit(this.#connection, lock);
    }
    const isDefaultLimit = limit !== wait && isInTransaction;
    try {
      const reply = await acquire(this.#connection, lock, { wait: limit, signal, ignoresHolder, isDefaultLimit });
      const grant = Grant.read(reply, { signal, keepsAlive, isReentrant: lock.identity !== undefined });
      grant.deliver();
      return grant;
    } catch (error) {
      throw isInOtherScope && error instanceof BusyError ? withHint(error, PASS_SCOPE) : error;
    }
  }
}
