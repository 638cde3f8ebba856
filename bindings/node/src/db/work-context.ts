// Carries the current work with `db` through the asynchronous code that it calls.

import { AsyncLocalStorage } from "node:async_hooks";

/** @internal */
export interface WorkInContext {
  /** Returns the engine's transactions of the running work that this one has joined, and then its own. */
  openTransactions(): number[];
}

const storage = new AsyncLocalStorage<WorkInContext | undefined>();
/** The number of pieces of work that need the storage. While it is enabled, it slows down every promise of the process. */
let users = 0;

/** @internal */
export function currentWork(): WorkInContext | undefined {
  return storage.getStore();
}

/**
 * Keeps the tasks of work recognisable, until the function that it returns is called.
 * @internal
 */
export function trackWork(): () => void {
  users++;
  return () => {
    if (--users === 0) {
      storage.disable();
    }
  };
}

/**
 * Runs code as a part of this work. It needs `trackWork`.
 * @internal
 */
export function inWork<T>(work: WorkInContext | undefined, callback: () => T): T {
  return users === 0 || storage.getStore() === work ? callback() : storage.run(work, callback);
}

/**
 * Runs code that belongs to no work, whoever has called it.
 * @internal
 */
export function outsideWork<T>(callback: () => T): T {
  return inWork(undefined, callback);
}

/**
 * Makes the callbacks among a driver's arguments run in their caller's work. A driver calls them in the context of
 * whoever has opened or released the connection, so one request's code would count as part of another's work.
 * @internal
 */
export function bindCallbacks(args: readonly unknown[]): unknown[] {
  const work = storage.getStore();
  return args.map((arg) => {
    if (typeof arg !== "function") {
      return arg;
    }
    return function (this: unknown, ...results: unknown[]): unknown {
      return inWork(work, (): unknown => Reflect.apply(arg, this, results));
    };
  });
}
