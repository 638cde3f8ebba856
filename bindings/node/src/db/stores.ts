// Reads and replaces the stores of the application's instances of `AsyncLocalStorage`. Node.js has no API that lists them, but
// an `AsyncResource` has them as properties. On a version where it has not, there seem to be none.

import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";

/**
 * Before Node.js 24, a storage is known by the symbol of its property.
 * @internal
 */
export type Stores = Map<symbol | AsyncLocalStorage<unknown>, unknown>;

function capture(): AsyncResource {
  // It only carries the context. Jest would report one that is alive as an open handle.
  return new AsyncResource("leasehold", { requireManualDestroy: true }).emitDestroy();
}

/** @internal */
export function currentStores(): Stores {
  const resource = capture();
  const stores: Stores = new Map();
  for (const key of Object.getOwnPropertySymbols(resource)) {
    const value: unknown = Reflect.get(resource, key);
    if (key.description === "kResourceStore") {
      stores.set(key, value);
    } else if (key.description === "context_frame") {
      (value as Stores | undefined)?.forEach((store, storage) => stores.set(storage, store));
    }
  }
  return stores;
}

/**
 * Runs code with these stores, and with the rest of the current context.
 * @internal
 */
export function withStores<T>(stores: Stores, callback: () => T): T {
  const resource = capture();
  let run = callback;
  for (const [storage, store] of stores) {
    if (storage instanceof AsyncLocalStorage) {
      const inner = run;
      run = (): T => storage.run(store, inner);
    } else {
      Reflect.set(resource, storage, store);
    }
  }
  return resource.runInAsyncScope(run);
}
