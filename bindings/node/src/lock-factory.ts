// Makes the locks of a client or a scope from the arguments of its methods.

import { LOCK_OPTIONS } from "./acquire";
import type { Connection } from "./connection";
import { DATABASE_OPTIONS, onlyWithoutDb, targetOf } from "./db/database";
import type { Identity } from "./identity";
import * as input from "./input";
import { Lock, type LockDescription, type ReadWriteLock } from "./lock";
import type { LockOptions } from "./lock-options";

const EXCLUSIVE_OPTIONS = { ...LOCK_OPTIONS, ...DATABASE_OPTIONS };
const READ_WRITE_OPTIONS = { ...LOCK_OPTIONS, db: onlyWithoutDb("readWriteLock") };
const SEMAPHORE_OPTIONS = { ...LOCK_OPTIONS, db: onlyWithoutDb("semaphore") };

/** @internal */
export function lockName(name: unknown): string {
  return input.text(name, "the lock's name");
}

/** @internal */
export class LockFactory {
  readonly #connection: Connection;
  readonly #identity: Identity | undefined;

  /** With an `identity`, the locks are reentrant. */
  constructor(connection: Connection, identity?: Identity) {
    this.#connection = connection;
    this.#identity = identity;
  }

  exclusive(name: string | readonly string[], options: LockOptions | undefined): Lock {
    const { db, maxIdle, ...parsed } = input.parseOptions(options, "lock", EXCLUSIVE_OPTIONS);
    const target = targetOf(db, maxIdle);
    const isUnrelated = db === false;
    if (!Array.isArray(name)) {
      return this.#lock({ kind: "mutex", names: [lockName(name)], options: parsed, target, isUnrelated });
    }
    if (name.length === 0) {
      throw new TypeError("lock() needs at least one name, but the array is empty");
    }
    return this.#lock({ kind: "all", names: Array.from(name, lockName), options: parsed, target, isUnrelated });
  }

  readWrite(name: string, options: LockOptions | undefined): ReadWriteLock {
    const names = [lockName(name)];
    const { db, ...parsed } = input.parseOptions(options, "readWriteLock", READ_WRITE_OPTIONS);
    const isUnrelated = db === false;
    return {
      read: this.#lock({ kind: "read", names, options: parsed, isUnrelated }),
      write: this.#lock({ kind: "write", names, options: parsed, isUnrelated }),
    };
  }

  semaphore(name: string, permits: number, options: LockOptions | undefined): Lock {
    const { db, ...parsed } = input.parseOptions(options, "semaphore", SEMAPHORE_OPTIONS);
    return this.#lock({
      kind: "semaphore",
      names: [lockName(name)],
      permits: input.permits(permits, "permits"),
      options: parsed,
      isUnrelated: db === false,
    });
  }

  #lock(description: Omit<LockDescription, "identity" | "failsOpen">): Lock {
    const { kind, names, permits = 0, options, target, isUnrelated } = description;
    // With a spread before `identity`, V8 gives each description a hidden class of its own, which slows every read of it.
    return new Lock(this.#connection, { kind, names, permits, options, target, isUnrelated, identity: this.#identity });
  }
}
