// Who holds the locks of a scope, and how the code that a scope's work calls finds that scope.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Connection } from "./connection";
import { Request } from "./message";
import { invoke } from "./native";

/** Gives up the scopes that the program can no longer reach. Their leases stay valid. */
const unreachable = new FinalizationRegistry<number>((handle) => invoke("forgetScope", handle));

let lastId = 0;

/**
 * A scope's place in the engine, which counts its leases.
 * @internal
 */
export class Identity {
  /** Tells scopes apart, also before the engine knows them. */
  readonly id = ++lastId;
  readonly #connection: Connection;
  readonly #label: string;
  #handle: number | undefined;

  constructor(connection: Connection, label: string) {
    this.#connection = connection;
    this.#label = label;
  }

  async handle(): Promise<number> {
    const client = await this.#connection.handle();
    if (this.#handle === undefined) {
      this.#handle = invoke("newScope", client, new Request().text(this.#label)).number();
      unreachable.register(this, this.#handle);
    }
    return this.#handle;
  }
}

/** One call of `LockScope.run`. Tasks and callbacks still refer to it after it has ended. */
interface Frame {
  readonly connection: Connection;
  readonly enclosing: Frame | undefined;
  /** The `LockScope`, or `undefined` once the work has settled. */
  scope: object | undefined;
}

const storage = new AsyncLocalStorage<Frame | undefined>();
/** The number of frames that have not ended. While the storage is enabled, it slows down every promise of the process. */
let openFrames = 0;

/** Skips the frames that have ended, so that a chain of tasks, each started by the last, does not keep them all. */
function innermostFrame(): Frame | undefined {
  let frame = storage.getStore();
  while (frame !== undefined && frame.scope === undefined) {
    frame = frame.enclosing;
  }
  return frame;
}

/**
 * Returns this client's innermost scope whose work has called the caller and has not settled.
 * @internal
 */
export function currentLockScope(connection: Connection): object | undefined {
  for (let frame = storage.getStore(); frame !== undefined; frame = frame.enclosing) {
    if (frame.connection === connection && frame.scope !== undefined) {
      return frame.scope;
    }
  }
  return undefined;
}

/**
 * Makes a scope the current one of its client until the work has settled.
 * @internal
 */
export async function withLockScope<T>(
  connection: Connection,
  scope: object,
  work: () => T | PromiseLike<T>,
): Promise<T> {
  const frame: Frame = { connection, enclosing: innermostFrame(), scope };
  openFrames++;
  try {
    return await storage.run(frame, work);
  } finally {
    frame.scope = undefined;
    if (--openFrames === 0) {
      storage.disable();
    }
  }
}

function inFrame<T>(frame: Frame | undefined, callback: () => T): T {
  return openFrames === 0 || storage.getStore() === frame ? callback() : storage.run(frame, callback);
}

/**
 * Runs code that has no current scope, whoever has called it.
 * @internal
 */
export function outsideLockScopes<T>(callback: () => T): T {
  return inFrame(undefined, callback);
}

/**
 * Returns a function that runs a callback with the scopes that are current now.
 * @internal
 */
export function captureLockScopes(): <T>(callback: () => T) => T {
  const frame = storage.getStore();
  return (callback) => inFrame(frame, callback);
}
