// Locks of every kind: exclusive, read, write, a semaphore's permit, and several at once.

import { onAbort } from "./abort";
import type { Connection } from "./connection";
import type { Block } from "./db/block";
import type { DatabaseWork, Target, Use } from "./db/database";
import type { Acquire, UserKind } from "./db/kept";
import type { Outer } from "./db/outer";
import { isLeftOver, openScopes, type Scope, scopeOn } from "./db/scope";
import { join, type Outcome, type Plan, transact } from "./db/transaction";
import { BusyError, ConfigError, databaseError, readError, StoreError } from "./errors";
import { FailedOpen, FailOpenLock } from "./fail-open";
import { Grant } from "./grant";
import * as input from "./input";
import type { AnyWork, Work } from "./input";
import { AcquiredLease, Lease, withoutCooldown } from "./lease";
import type { AcquireOptions, LockDescription, LockOutcome } from "./lock-options";
import { log } from "./log";
import { type Reply, Request } from "./message";
import { CallSite } from "./mistakes";
import { NO_HANDLE } from "./native";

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

const ACQUIRE_OPTIONS = { wait: input.duration, signal: input.signal };
/** Starts the reply to an acquire that has failed open. See `Acquired` in `bindings/native`. */
const UNPROTECTED = 2;

interface Waiting {
  readonly wait: number | undefined;
  readonly signal: AbortSignal | undefined;
}

/** Two transactions that keep leases can wait for each other, and neither the store nor the database sees that. */
function keepsLeases(scopes = openScopes()): boolean {
  return scopes.some(({ outer }) => outer.keepsLeases);
}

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
    const { kind, names, target } = this.#description;
    if (target) {
      const use = { ...target, site: new CallSite(given), wait: waiting.wait };
      if (this.#isFencedElsewhere(target)) {
        return await this.#runBehindOwnFence(use, waiting, work);
      }
      return await this.#runInDatabase(use, waiting, work);
    }
    const outer = openScopes()[0]?.outer;
    if (outer && kind !== "semaphore") {
      const kept = outer.locksOf(this.#connection);
      // A reader would wait for a write lock that the transaction keeps.
      if (kind !== "read" || kept.concerns(names)) {
        return await this.#runKept(outer, waiting, work);
      }
    }
    const grant = await this.#take(waiting, true);
    let value: T;
    try {
      value = await work(new Lease(grant));
    } catch (error) {
      throw await grant.fail(error, "release", withoutCooldown());
    }
    await grant.end("releaseAfterWork");
    return value;
  }

  async #runInDatabase<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const parent = use.owner ? use.owner.sender() : scopeOn(use.pool);
    if (!use.owner && isLeftOver(use.pool)) {
      use.site.warnOfLeftover();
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
    try {
      return await parent.inTurn(waiting.signal, async (signal) => {
        const block = await this.#enter(parent.outer, "joined", { wait: waiting.wait, signal }, waiting.signal);
        const start = (tx: unknown): T | PromiseLike<T> => {
          hasStarted = true;
          return work(new Lease(block), tx);
        };
        return await block.run(() => joinAll(parent, block, block.grants, use, start));
      });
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
    const { names, identity } = this.#description;
    if (!identity) {
      return false;
    }
    const joined = (owner ?? scopeOn(pool))?.outer;
    return openScopes().some(({ outer }) => outer !== joined && outer.locksOf(this.#connection).hasFenced(names));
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
      const refusal = databaseError(
        `the caller holds the lock ${error.lockName} in a transaction on another connection, and would wait for itself`,
        "give both locks the same db, or take the inner one after that transaction has ended",
      );
      throw Object.assign(refusal, { cause: error });
    }
  }

  async #commit<T>(use: Use, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const grant = await this.#take(waiting, true);
    const start = (tx: unknown, { outer }: Scope): T | PromiseLike<T> => {
      outer.locksOf(this.#connection).addOwn(grant, this.#description.identity);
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

  /** Runs a block without `db` inside a transaction. The next holder must not read before that has committed. */
  async #runKept<T>(outer: Outer, waiting: Waiting, work: AnyWork<Lease, T>): Promise<T> {
    const user = this.#description.kind === "read" ? "reader" : "plain";
    const block = await this.#enter(outer, user, waiting, waiting.signal);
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

  /** Takes the locks for a transaction, unless it has them. `signal` is the one that the block's own follows. */
  async #enter(outer: Outer, userKind: UserKind, waiting: Waiting, signal: AbortSignal | undefined): Promise<Block> {
    const { kind, names, identity } = this.#description;
    const acquire: Acquire = async (need, waitSignal) => {
      // Whatever the transaction keeps must be exclusive.
      const locks = { kind: kind === "read" ? "write" : kind, names: need.names, identity: need.identity } as const;
      const reply = await this.#request(locks, need.isLimited, { wait: waiting.wait, signal: waitSignal });
      return Grant.read(reply, { signal: undefined, keepsAlive: true });
    };
    const scopes = openScopes();
    const isLimited = (): boolean => waiting.wait !== undefined || userKind === "joined" || keepsLeases(scopes);
    const user = { kind: userKind, identity };
    return await outer.locksOf(this.#connection).enter({ names, user, acquire, isLimited, signal }, waiting.signal);
  }

  async #take(waiting: Waiting, keepsAlive: boolean): Promise<Grant> {
    const reply = await this.#request(this.#description, keepsLeases(), waiting);
    const isReentrant = this.#description.identity !== undefined;
    const grant = Grant.read(reply, { signal: waiting.signal, keepsAlive, isReentrant });
    grant.deliver();
    return grant;
  }

  /** With `isLimited`, a call without a wait waits for two TTLs. Returns the reply that has the lease. */
  async #request(
    { kind, names, identity }: Pick<LockDescription, "kind" | "names" | "identity">,
    isLimited: boolean,
    { wait, signal }: Waiting,
  ): Promise<Reply> {
    const { permits = 0, options, failsOpen = false } = this.#description;
    const request = new Request().number(names.length);
    for (const name of names) {
      request.text(name);
    }
    request.text(kind).number(permits);
    request.duration(options.ttl).duration(options.maxHold).duration(options.atLeast).text(options.note);
    // Every release is awaited.
    request.flag(options.fair ?? false).flag(false);
    request.text(isLimited ? "JOINED" : "WAIT").duration(wait);
    signal?.throwIfAborted();
    request.flag(failsOpen).number(identity ? await identity.handle() : NO_HANDLE);
    const reply = await this.#connection.call("acquire", request, signal);
    // A busy lock is an error, because this is never a plain try.
    if (reply.number() === UNPROTECTED) {
      const error = readError(reply);
      throw error instanceof StoreError ? new FailedOpen(error) : error;
    }
    return reply;
  }
}
