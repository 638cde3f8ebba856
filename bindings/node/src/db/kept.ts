// The locks of one client that a transaction keeps until it has ended, and the blocks that use them meanwhile.

import { follow } from "../abort";
import { LeaseLostError } from "../errors";
import type { Grant, Held } from "../grant";
import type { Identity } from "../identity";
import { log } from "../log";
import { Block } from "./block";

/**
 * The kind of a block. A `"plain"` one excludes all others. Readers may share a lock, and so may blocks with `db`: they
 * take turns, so one that still has the lock is the caller of the next.
 * @internal
 */
export type UserKind = "plain" | "reader" | "joined";

/** A block. Those of one scope may share a lock, whatever their kinds. */
interface User {
  readonly kind: UserKind;
  readonly identity: Identity | undefined;
}

function mayOverlap(first: User, second: User): boolean {
  if (first.identity !== undefined && first.identity === second.identity) {
    return true;
  }
  return first.kind === second.kind && first.kind !== "plain";
}

/** What a block must ask the store for. */
interface Need {
  readonly names: readonly string[];
  readonly isLimited: boolean;
  /** The scope to ask in. */
  readonly identity: Identity | undefined;
}

function isSameNeed(first: Need, second: Need): boolean {
  return (
    first.names.join("\n") === second.names.join("\n") &&
    first.isLimited === second.isLimited &&
    first.identity === second.identity
  );
}

/**
 * Takes locks in the store.
 * @internal
 */
export type Acquire = (need: Need, signal: AbortSignal) => Promise<Grant>;

/** What a block needs. */
interface Claim {
  readonly names: readonly string[];
  readonly user: User;
  readonly acquire: Acquire;
  /** Returns whether its wait must have a limit. That may become true while it waits. */
  readonly isLimited: () => boolean;
  /** The caller's signal, which the block's own follows. */
  readonly signal: AbortSignal | undefined;
}

interface KeptLock {
  readonly name: string;
  readonly token: number;
  readonly grant: Grant;
  /** The blocks that are inside. */
  readonly users: User[];
}

/** A claim that waits in the store. */
interface Waiter {
  readonly claim: Claim;
  readonly need: Need;
  /** Ends that wait, because the claim has been served or must ask for something else. */
  readonly wait: AbortController;
  block?: Block;
}

/** @internal */
export class KeptLocks {
  readonly #locks = new Map<string, KeptLock>();
  /** The grants to release, each with its locks. */
  readonly #grants = new Map<Grant, KeptLock[]>();
  readonly #waiters = new Set<Waiter>();
  /** The locks whose fence the transaction has passed, or is about to. */
  readonly #fenced = new Set<string>();
  #hasEnded = false;

  get isEmpty(): boolean {
    return this.#grants.size === 0;
  }

  /** Returns whether the transaction has one of these locks, or is waiting for one. */
  concerns(names: readonly string[]): boolean {
    const awaited = Array.from(this.#waiters, ({ claim }) => claim.names).flat();
    return names.some((name) => this.#locks.has(name) || awaited.includes(name));
  }

  hasFenced(names: readonly string[]): boolean {
    return names.some((name) => this.#fenced.has(name));
  }

  /** Adds the grant of the lock that has begun the transaction. That lock releases it. */
  addOwn(grant: Grant, identity: Identity | undefined): void {
    for (const { name, token } of grant.locks) {
      this.#locks.set(name, { name, token, grant, users: [{ kind: "joined", identity }] });
      this.#fenced.add(name);
    }
  }

  /**
   * Waits until the claim has all its locks. It waits in the store even for a lock that another block is using, so its
   * wait and its errors are the usual ones. That block hands the lock over when it ends.
   */
  async enter(claim: Claim, signal: AbortSignal | undefined): Promise<Block> {
    for (;;) {
      signal?.throwIfAborted();
      const need = this.#needOf(claim);
      if (need.names.length === 0) {
        return this.#admit(claim);
      }
      const waiter: Waiter = { claim, need, wait: new AbortController() };
      const stopFollowing = follow(waiter.wait, [signal]);
      this.#waiters.add(waiter);
      try {
        this.#add(await claim.acquire(need, waiter.wait.signal), need.identity !== undefined);
        if (!waiter.block && this.#needOf(claim).names.length === 0) {
          waiter.block = this.#admit(claim);
        }
      } catch (error) {
        if (!waiter.wait.signal.aborted) {
          throw error;
        }
      } finally {
        stopFollowing();
        this.#waiters.delete(waiter);
        this.#serveWaiters();
      }
      if (waiter.block) {
        return waiter.block;
      }
    }
  }

  /** Releases the locks, now that the transaction has ended. A block that has outlived it releases its own. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    for (const { name, grant } of this.#locks.values()) {
      if (!this.#grants.has(grant)) {
        this.#locks.delete(name);
      }
    }
    await this.#releaseUnused();
  }

  /** Asks for the locks that other blocks are using, or else for those that the transaction does not have. */
  #needOf({ names, user, isLimited }: Claim): Need {
    const used = names.filter((name) => this.#locks.get(name)?.users.some((other) => !mayOverlap(user, other)));
    if (used.length > 0) {
      // The other block may be using a lease that this scope has taken, which the engine would grant again at once.
      return { names: used, isLimited: isLimited(), identity: undefined };
    }
    return { names: names.filter((name) => !this.#locks.has(name)), isLimited: isLimited(), identity: user.identity };
  }

  #add(grant: Grant, isReentrant: boolean): void {
    const locks = grant.locks.map(({ name, token }) => {
      // Two blocks of a scope that ask at the same time get the same lease, which must have one list of users.
      const known = this.#locks.get(name);
      return { name, token, grant, users: isReentrant && known?.token === token ? known.users : [] };
    });
    this.#grants.set(grant, locks);
    for (const lock of locks) {
      this.#locks.set(lock.name, lock);
    }
  }

  #admit({ names, user, signal }: Claim): Block {
    const locks = [...new Set(names)].sort().flatMap((name) => this.#locks.get(name) ?? []);
    for (const { name, users } of locks) {
      users.push(user);
      if (user.kind === "joined") {
        this.#fenced.add(name);
      }
    }
    const leave = async (): Promise<void> => {
      for (const { users } of locks) {
        users.splice(users.indexOf(user), 1);
      }
      if (this.#hasEnded) {
        await this.#releaseUnused();
      }
      this.#serveWaiters();
    };
    const grants = new Set(locks.map(({ grant }) => grant));
    return new Block(locks as unknown as Held["locks"], [...grants], signal, leave);
  }

  #serveWaiters(): void {
    for (const waiter of this.#waiters) {
      const { claim, wait } = waiter;
      if (wait.signal.aborted) {
        continue;
      }
      const need = this.#needOf(claim);
      if (need.names.length === 0) {
        waiter.block = this.#admit(claim);
      }
      if (!isSameNeed(need, waiter.need)) {
        wait.abort();
      }
    }
  }

  async #releaseUnused(): Promise<void> {
    const releases = [];
    for (const [grant, locks] of this.#grants) {
      if (locks.every(({ users }) => users.length === 0)) {
        this.#grants.delete(grant);
        for (const lock of locks.filter((it) => this.#locks.get(it.name) === it)) {
          this.#locks.delete(lock.name);
        }
        releases.push(release(grant));
      }
    }
    await Promise.all(releases);
  }
}

/** Only logs a failure, which the caller would take for a rollback. The engine has logged a loss. */
async function release(grant: Grant): Promise<void> {
  try {
    await grant.end("releaseAfterWork");
  } catch (error) {
    if (!(error instanceof LeaseLostError)) {
      log("warn", `${grant.locks[0].name} was not released cleanly after its transaction`, error);
    }
  }
}
