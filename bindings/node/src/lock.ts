// Locks of every kind: exclusive, read, write, a semaphore's permit, and several at once.

import { onAbort } from "./abort";
import { acquire, type Waiting, type WantedLock } from "./acquire";
import type { Connection } from "./connection";
import { Block } from "./db/block";
import type { DatabaseWork, Target, Use } from "./db/database";
import { type Claim, waitLimit } from "./db/kept";
import type { Outer } from "./db/outer";
import { isLeftOver, openScopes, type Scope, scopeOn } from "./db/scope";
import { join, type Outcome, type Plan, transact } from "./db/transaction";
import { BusyError, ConfigError, databaseError } from "./errors";
import { FailOpenLock } from "./fail-open";
import { Grant, type GrantOptions } from "./grant";
import * as input from "./input";
import type { AnyWork, Work } from "./input";
import { AcquiredLease, Lease, withoutCooldown } from "./lease";
import type { AcquireOptions, LockOutcome } from "./lock-options";
import { log } from "./log";
import { Request } from "./message";
import { CallSite, openAndReport } from "./mistakes";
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
}

const PASS_TX = "inside other work, give the lock that work's tx as db";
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

/** Runs a block without `db` inside a transaction. The next holder must not read before that has committed. */
async function runKept<T>(outer: Outer, block: Block, work: AnyWork<Lease, T>): Promise<T> {
  const stopListening = onAbort(outer.session.lost, () => {
    block.interrupt(outer.session.lost.reason);
  });
  return await block.run(async () => {
    try {
      return await work(new Lease(block));
    } finally {
      stopListening?.();
      outer.keep(block.grants);
    }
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

  /** Takes the lock for `await using`, or for code that cannot be one function. It is renewed until it is released. */
  async acquire(options?: AcquireOptions): Promise<AcquiredLease> {
    if (this.#description.target) {
      throw databaseError("acquire() cannot tell when to commit the transaction of db", "use run(), or remove db");
    }
    const { wait, signal } = input.parseOptions(options, "acquire", ACQUIRE_OPTIONS);
    return new AcquiredLease(await this.#take({ wait, signal }, false));
  }

  /** Like `acquire`, but resolves to `undefined` if the lock is busy. */
  async tryAcquire(options?: AcquireOptions): Promise<AcquiredLease | undefined> {
    const { wait = 0, signal } = input.parseOptions(options, "tryAcquire", ACQUIRE_OPTIONS);
    try {
      return await this.acquire({ wait, signal });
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

  /** `given` is the application's own function, which warnings name. */
  async #run<T>(waiting: Waiting, work: AnyWork<Lease, T>, given: AnyWork<Lease, T>): Promise<T> {
    const { kind, target } = this.#description;
    if (target) {
      const use = { ...target, site: new CallSite(given), wait: waiting.wait };
      if (this.#isFencedElsewhere(target)) {
        return await this.#runBehindOwnFence(use, waiting, work);
      }
      return await this.#runInDatabase(use, waiting, work);
    }
    const outer = openScopes()[0]?.outer;
    // A semaphore has no name that a transaction could keep.
    if (!outer || kind === "semaphore") {
      return await runUnder(await this.#take(waiting, true), work);
    }
    const held = await outer.locks.enter(this.#claim(waiting), this.#grantOptions(waiting, true));
    if (held instanceof Block) {
      return await runKept(outer, held, work);
    }
    held.deliver();
    return await runUnder(held, work);
  }

  async #runInDatabase<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const parent = use.owner ? use.owner.sender() : scopeOn(use.pool);
    if (!use.owner && isLeftOver(use.pool)) {
      await openAndReport(this.#connection, [use.site.finding("leftover-work", { advice: PASS_TX })]);
    }
    if (!parent) {
      return await this.#commit(use, waiting, work);
    }
    if (parent.outer.pool.orm !== use.pool.orm) {
      // Its work would get a `tx` of another type, or one without the extensions or the schema that it expects.
      throw databaseError(
        "the lock cannot join the work around it, whose db reaches the same pool through another object",
        "give the lock that work's tx as db",
      );
    }
    let hasStarted = false as boolean;
    const joinParent = async (signal: AbortSignal): Promise<T> => {
      if (!use.owner) {
        const details = { name: this.#description.names.join(", "), advice: PASS_TX };
        await openAndReport(this.#connection, [{ mistake: "inferred-join", details }]);
      }
      const block = await parent.outer.locks.join(this.#claim({ wait: waiting.wait, signal }), waiting.signal);
      const start = (tx: unknown): T | PromiseLike<T> => {
        hasStarted = true;
        return work(new Lease(block), tx);
      };
      return await block.run(() => joinAll(parent, block, block.grants, use, start));
    };
    try {
      if (use.owner) {
        return await parent.inTurn(waiting.signal, joinParent);
      }
      return await parent.inTurnUnlessReturned(waiting.signal, joinParent);
    } catch (error) {
      if (hasStarted || use.owner || !parent.hasLeftBehind(error)) {
        throw error;
      }
      // The call has outlived the work that made it.
      return await this.#runInDatabase(use, waiting, work);
    }
  }

  /** Returns whether the lock is reentrant, and its caller has passed its fence in a transaction that it will not join. */
  #isFencedElsewhere({ owner, pool }: Target): boolean {
    const lock = this.#description;
    if (!lock.identity) {
      return false;
    }
    const joined = (owner ?? scopeOn(pool))?.outer;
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

  #claim({ wait, signal }: Waiting): Claim {
    const around = openScopes().map(({ outer }) => outer.locks);
    return { client: this.#connection, lock: this.#description, around, wait, signal };
  }

  #grantOptions({ signal }: Waiting, keepsAlive: boolean): GrantOptions {
    return { signal, keepsAlive, isReentrant: this.#description.identity !== undefined };
  }

  /** Takes the lock in the store, even if a transaction of the caller keeps it. */
  async #take({ wait, signal }: Waiting, keepsAlive: boolean): Promise<Grant> {
    const claim = this.#claim({ wait, signal });
    if (claim.around.length > 0) {
      signal?.throwIfAborted();
      await this.#connection.handle();
    }
    const limit = waitLimit(claim);
    const isDefaultLimit = wait === undefined && limit !== undefined;
    const reply = await acquire(this.#connection, this.#description, { wait: limit, signal, isDefaultLimit });
    const grant = Grant.read(reply, this.#grantOptions(claim, keepsAlive));
    grant.deliver();
    return grant;
  }
}
