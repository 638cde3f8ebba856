// Warns of work that writes through its pool instead of `tx`. No event of the drivers shows a statement or its caller, so
// this wraps the methods of the pool and of its connections. It changes no statement.

import type { EventEmitter } from "node:events";

import type { Pool } from "./pool";
import { bindCallbacks, scopeOn } from "./scope";
import { isWrite, sqlOf } from "./statement";

const BORROWING = ["connect", "getConnection"];
const SENDING = ["query", "execute"];

const watched = new WeakSet<object>();

function wrap(target: object, name: string, onCall?: (first: unknown) => void): void {
  const original: unknown = Reflect.get(target, name);
  if (typeof original !== "function") {
    return;
  }
  const value = function (this: unknown, ...args: unknown[]): unknown {
    onCall?.(args[0]);
    return Reflect.apply(original, this, bindCallbacks(args));
  };
  Reflect.defineProperty(target, name, { value, writable: true, configurable: true });
}

/** `sender` is the pool itself, or one of its connections. */
function watchStatements(pool: Pool, sender: object): void {
  if (watched.has(sender)) {
    return;
  }
  watched.add(sender);
  const check = (query: unknown): void => {
    const scope = scopeOn(pool);
    if (scope && scope.outer.session.core !== sender && isWrite(sqlOf(query), pool.dialect)) {
      scope.site.warnOfOtherConnection();
    }
  };
  for (const name of SENDING) {
    wrap(sender, name, check);
  }
}

/** @internal */
export function watchPool(pool: Pool): void {
  const { core } = pool;
  if (watched.has(core)) {
    return;
  }
  // The pool's own `query` warns at once, even if no connection is free.
  watchStatements(pool, core);
  for (const name of BORROWING) {
    wrap(core, name);
  }
  (core as Partial<EventEmitter>).on?.("acquire", (connection: object) => {
    watchStatements(pool, connection);
  });
}
