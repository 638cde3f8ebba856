// The client, from which every lock and job is made.

import { Connection, type PasswordCallback } from "./connection";
import type { AdapterOptions, Database, DatabaseOptions, JoinOptions, TransactionOf, WithoutDb } from "./db/database";
import { Election, type ElectionOptions } from "./election";
import { type DatabaseCall, IdempotentCall, type IdempotentOptions } from "./idempotent";
import { readSnapshot, type Snapshot } from "./info";
import * as input from "./input";
import type { Duration } from "./input";
import { type DatabaseJob, Job, type JobOptions } from "./job";
import type { DatabaseLock, Lock, ReadWriteLock } from "./lock";
import { LockFactory, lockName } from "./lock-factory";
import type { LockOptions } from "./lock-options";
import { Request } from "./message";
import { type Metric, readMetrics } from "./metrics";
import { invoke, NO_HANDLE } from "./native";
import { LockScope } from "./reentrant";

export interface ConnectOptions {
  /**
   * A prefix for every name, so that several applications can share one store. With a URL, it is required if
   * `LEASEHOLD_NAMESPACE` is set. The empty text means none.
   */
  namespace?: string | undefined;
  /** How long a call tries to reach the store before it rejects with a `StoreError`. The default is 5 s. */
  timeout?: Duration | undefined;
  /** Once a fail-open lock has found the store unreachable, later ones skip it. One tries it again after this long. */
  circuitBreaker?: Duration | undefined;
  /** The user, if the URL has none. */
  user?: string | undefined;
  /** The password, if the URL has none. A function is called for new connections and after a refused login. */
  password?: string | (() => string | PromiseLike<string>) | undefined;
  /**
   * Turns each warning about a mistake in the program into a `ConfigError`, which rolls work with `db` back. It is meant
   * for tests. The default comes from `LEASEHOLD_STRICT`.
   */
  strict?: boolean | undefined;
}

export interface CloseOptions {
  /** First waits for the scheduled runs in progress, as `Schedule.stop()` does. Their `stopGrace` still applies. */
  drain?: boolean | undefined;
}

function password(value: unknown, label: string): string | PasswordCallback {
  return typeof value === "function" ? (value as PasswordCallback) : input.text(value, label);
}

const CONNECT_OPTIONS = {
  namespace: input.text,
  timeout: input.duration,
  circuitBreaker: input.duration,
  user: input.text,
  password,
  strict: input.flag,
};
const EXAMPLE = 'such as connect("redis://redis-1:6379")';

function parseUrl(value: unknown): string {
  // Falling back to the default would give each host a store of its own, and so no exclusion.
  if (value === undefined || value === null || value === "") {
    const advice = "is its environment variable set? To use LEASEHOLD_STORE or the default, leave the argument out";
    throw new TypeError(`the store's URL is ${value === "" ? "empty" : String(value)}: ${advice}`);
  }
  if (typeof value !== "string" && !(value instanceof URL)) {
    const reason = "Leasehold opens its own connections, which work while the event loop is blocked";
    throw new TypeError(`connect() takes a URL, ${EXAMPLE}, not ${input.describe(value)}. ${reason}`);
  }
  const url = input.text(String(value), "the store's URL");
  invoke("checkUrl", NO_HANDLE, new Request().text(url));
  return url;
}

/**
 * Creates a client. It makes no request and opens nothing until its first call, so it is safe at import time.
 *
 * Without a URL, the store is that of `LEASEHOLD_STORE` or the configuration file, or else this host's SQLite file.
 * `memory:` is a store for tests, which only this client sees.
 *
 * Passing `undefined` throws a `TypeError`, because a missing variable would otherwise give each host its own locks.
 * In strict TypeScript, write `connect(process.env.LOCK_STORE!)`.
 *
 * The client reads its variables at its first call: from `process.env`, and then from the process's environment.
 * MySQL's driver trusts the process's CAs besides those that `process.env` names.
 */
export function connect(options?: ConnectOptions): Client;
export function connect(url: string | URL, options?: ConnectOptions): Client;
export function connect(...args: unknown[]): Client {
  const [first, second] = args;
  const hasUrl = args.length > 1 || (args.length === 1 && !input.isPlainObject(first));
  if (input.isPlainObject(first) && ["host", "port", "url"].some((name) => name in first)) {
    throw new TypeError(`connect() takes the store's URL as its first argument, ${EXAMPLE}`);
  }
  const url = hasUrl ? parseUrl(first) : undefined;
  const options = input.parseOptions(hasUrl ? second : first, "connect", CONNECT_OPTIONS);
  return new Client(new Connection({ url, ...options }));
}

/**
 * A connection to a store. Make one per process or worker, and share it. An idle client does not keep the process alive.
 *
 * Each worker thread makes its own client, and contends like another process. A lease cannot be sent to another thread.
 * If a worker is terminated, its leases expire within their TTL.
 */
export class Client implements AsyncDisposable {
  readonly #connection: Connection;
  readonly #locks: LockFactory;

  /** @internal */
  constructor(connection: Connection) {
    this.#connection = connection;
    this.#locks = new LockFactory(connection);
  }

  /** Returns an exclusive lock whose work runs in a transaction, which cannot commit after a later holder's. */
  lock<D extends Database>(
    name: string | readonly string[],
    options: LockOptions & DatabaseOptions<D>,
  ): DatabaseLock<TransactionOf<D>>;
  /** Returns an exclusive lock whose work runs in an ORM's transaction. */
  lock<Tx>(name: string | readonly string[], options: LockOptions & AdapterOptions<Tx>): DatabaseLock<Tx>;
  /** Returns an exclusive lock whose work joins the transaction of `tx`. It is held until that has ended. */
  lock<Tx extends object>(
    name: string | readonly string[],
    options: LockOptions & JoinOptions<Tx>,
  ): DatabaseLock<Tx>;
  /**
   * Returns an exclusive lock. With several names, it takes all of them or none, and cannot deadlock with another such
   * call.
   */
  lock(name: string | readonly string[], options?: LockOptions & WithoutDb): Lock;
  lock(name: string | readonly string[], options?: LockOptions): Lock | DatabaseLock<unknown> {
    return this.#locks.exclusive(name, options);
  }

  /** Returns a lock that many readers or one writer may hold. */
  readWriteLock(name: string, options?: LockOptions & WithoutDb): ReadWriteLock {
    return this.#locks.readWrite(name, options);
  }

  /** Returns a lock that up to `permits` callers may hold. While callers give different numbers, the lowest applies. */
  semaphore(name: string, permits: number, options?: LockOptions & WithoutDb): Lock {
    return this.#locks.semaphore(name, permits, options);
  }

  /** Returns a new scope, whose locks are reentrant. Pass it to inner code. `label` names it in warnings. */
  scope(label = "scope"): LockScope {
    return new LockScope(this.#connection, input.text(label, "the scope's label"));
  }

  /** Returns an election, in which one process at a time leads. */
  election(name: string, options?: ElectionOptions): Election {
    return new Election(this.#connection, name, options);
  }

  /** Returns a job whose work runs in a transaction, which commits once per period or key. */
  job<D extends Database>(name: string, options: JobOptions & DatabaseOptions<D>): DatabaseJob<TransactionOf<D>>;
  /** Returns a job whose work runs in an ORM's transaction. */
  job<Tx>(name: string, options: JobOptions & AdapterOptions<Tx>): DatabaseJob<Tx>;
  /** Returns a job whose work joins the transaction of `tx`, and is done exactly if that commits. */
  job<Tx extends object>(name: string, options: JobOptions & JoinOptions<Tx>): DatabaseJob<Tx>;
  /** Returns a job, which one host runs and the others skip. */
  job(name: string, options?: JobOptions & WithoutDb): Job;
  job(name: string, options?: JobOptions): Job | DatabaseJob<unknown> {
    return new Job(this.#connection, name, options);
  }

  /** Returns a call whose work runs in a transaction, which commits once for this key. Every caller gets its result. */
  idempotent<D extends Database>(
    key: string,
    options: IdempotentOptions & DatabaseOptions<D>,
  ): DatabaseCall<TransactionOf<D>>;
  /** Returns a call whose work runs in an ORM's transaction. */
  idempotent<Tx>(key: string, options: IdempotentOptions & AdapterOptions<Tx>): DatabaseCall<Tx>;
  /** Returns a call whose work joins the transaction of `tx`, and is done exactly if that commits. */
  idempotent<Tx extends object>(key: string, options: IdempotentOptions & JoinOptions<Tx>): DatabaseCall<Tx>;
  /** Returns a call whose work is done once for this key, and whose result every caller gets. */
  idempotent(key: string, options?: IdempotentOptions & WithoutDb): IdempotentCall;
  idempotent(key: string, options?: IdempotentOptions): IdempotentCall | DatabaseCall<unknown> {
    return new IdempotentCall(this.#connection, key, options);
  }

  /**
   * Asks the store who holds a lock and who waits for it. Callers that wait behind another of the same client are not
   * listed.
   */
  async inspect(name: string): Promise<Snapshot> {
    return readSnapshot(await this.#connection.call("inspect", new Request().text(lockName(name))));
  }

  /**
   * Returns this client's counters, by their names in Prometheus. It makes no request. They have no series before the
   * client's first call, or after `close`.
   */
  metrics(): Record<string, Metric> {
    return readMetrics(invoke("readCounters", this.#connection.currentHandle));
  }

  /**
   * Empties the store `memory:`, so that tests can share one client. Call it before each test.
   *
   * Holders lose their leases, and existing locks and jobs keep working. It stops nothing else: a waiter gets its lock,
   * and a job or call that is in progress stores nothing when it ends. On any other store, it rejects and removes nothing.
   */
  async reset(): Promise<void> {
    await this.#connection.call("reset", new Request());
  }

  /**
   * Rejects all waits and later calls, and tells leaders to stop. It stops schedules, whose runs then have their
   * `stopGrace`. Each lease is renewed until its release, and the client disconnects after the last. A program that
   * only exits need not call this.
   *
   * Without `drain`, it resolves before the scheduled runs have ended, and they can take no further lock.
   */
  async close(options?: CloseOptions): Promise<void> {
    // As a callback, it may be given something else, such as the name of a signal.
    const drain = input.isPlainObject(options) ? options.drain : undefined;
    await this.#connection.close(drain !== undefined && input.flag(drain, "drain"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
