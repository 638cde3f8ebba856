// Scopes, within which locks are reentrant.

import type { Connection } from "./connection";
import type { AdapterOptions, Database, DatabaseOptions, JoinOptions, TransactionOf, WithoutDb } from "./db/database";
import { Identity, runInScope } from "./identity";
import * as input from "./input";
import type { Work } from "./input";
import type { DatabaseLock, Lock, ReadWriteLock } from "./lock";
import { LockFactory } from "./lock-factory";
import type { LockOptions } from "./lock-options";

/**
 * One holder, which may take a lock that it already holds. Each such call gets a lease with the same token at once, and
 * the lock is released with the last of them. Tasks that share a scope do not exclude each other.
 *
 * If the lock is lost, all of these leases are lost. If an inner call throws, or its `signal` aborts, only its own
 * `lease.signal` aborts.
 */
export class LockScope {
  readonly #locks: LockFactory;

  /** @internal */
  constructor(connection: Connection, label: string) {
    this.#locks = new LockFactory(connection, new Identity(connection, label));
  }

  /**
   * Calls the work with this scope, which the work must pass to inner code. A scope that the work makes with
   * `client.scope()` is another holder, and its locks wait for two TTLs by default.
   */
  async run<T>(work: Work<LockScope, T>): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError(`a scope's run() takes only a function, not ${input.describe(work)}`);
    }
    return await runInScope(() => work(this));
  }

  /**
   * Returns a reentrant lock whose work runs in a transaction. If the caller has the lock with `db` on another
   * connection to the same database, the call gets a `ConfigError`.
   */
  lock<D extends Database>(name: string, options: LockOptions & DatabaseOptions<D>): DatabaseLock<TransactionOf<D>>;
  /** Returns a reentrant lock whose work runs in an ORM's transaction. */
  lock<Tx>(name: string, options: LockOptions & AdapterOptions<Tx>): DatabaseLock<Tx>;
  /** Returns a reentrant lock whose work joins the transaction of `tx`. */
  lock<Tx extends object>(name: string, options: LockOptions & JoinOptions<Tx>): DatabaseLock<Tx>;
  /**
   * Returns an exclusive lock that this scope may take again. The options of its first call apply until its release. A
   * warning says so if a later call asks for more. Unlike `Client.lock`, it takes only one name.
   */
  lock(name: string, options?: LockOptions & WithoutDb): Lock;
  lock(name: string, options?: LockOptions): Lock | DatabaseLock<unknown> {
    if (Array.isArray(name)) {
      throw new TypeError("a scope's lock() takes one name: use client.lock() for several, which is not reentrant");
    }
    return this.#locks.exclusive(name, options);
  }

  /** Returns a reentrant read-write lock. A writer may also read, but a reader that asks to write gets a `ConfigError`. */
  readWriteLock(name: string, options?: LockOptions & WithoutDb): ReadWriteLock {
    return this.#locks.readWrite(name, options);
  }

  /** Returns a semaphore, of which all calls in this scope share one permit. */
  semaphore(name: string, permits: number, options?: LockOptions & WithoutDb): Lock {
    return this.#locks.semaphore(name, permits, options);
  }
}
