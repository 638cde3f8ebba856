// Reports work that uses its pool instead of `tx`. No event of the drivers shows a statement or its caller, so this
// wraps the methods of the pool and of its connections. It changes no statement.

import type { EventEmitter } from "node:events";

import { reportDuring } from "../mistakes";
import { isDrainingOn, scopeOn } from "./scope";
import { effectsOf, sqlOf } from "./statement";
import { bindCallbacks } from "./work-context";
import { wrapIfPresent } from "./wrap";

const BORROWING = ["connect", "getConnection"];
const SENDING = ["query", "execute"];

const watched = new WeakSet<object>();

/**
 * Returns `true` the first time that it is given an object.
 * @internal
 */
export function startWatching(target: object): boolean {
  const isNew = !watched.has(target);
  watched.add(target);
  return isNew;
}

/**
 * Reports a statement with which work on the pool `core` writes outside its transaction. Under `strict`, it throws.
 * @internal
 */
export function noticeStatement(core: object, sender: unknown, sql: string): void {
  // Only the innermost work answers for a statement, so that it gets one warning.
  const scope = scopeOn({ core });
  if (scope === undefined || scope.outer.session.sender === sender || isDrainingOn(sender)) {
    return;
  }
  if (effectsOf(sql, scope.outer.pool.dialect).writes) {
    reportDuring(scope.site.finding("other-connection", { advice: "send it on tx, the work's second argument" }));
  }
}

/** `sender` is the pool itself, or one of its connections. */
function watchStatements(core: object, sender: object): void {
  for (const name of SENDING) {
    wrapIfPresent(sender, name, (args, proceed) => {
      noticeStatement(core, sender, sqlOf(args[0]));
      return proceed(bindCallbacks(args));
    });
  }
}

/**
 * `core` is a pool of `pg` or `mysql2`.
 * @internal
 */
export function watchPool(core: object): void {
  if (!startWatching(core)) {
    return;
  }
  // The pool's own `query` warns at once, even if no connection is free.
  watchStatements(core, core);
  for (const name of BORROWING) {
    wrapIfPresent(core, name, (args, proceed) => proceed(bindCallbacks(args)));
  }
  (core as Partial<EventEmitter>).on?.("acquire", (connection: object) => {
    if (startWatching(connection)) {
      watchStatements(core, connection);
    }
  });
}
