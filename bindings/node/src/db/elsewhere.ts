// Reports work that uses its pool instead of `tx`. No event of the drivers shows a statement or its caller, so this
// wraps the methods of the pool and of its connections. It changes no statement.

import type { EventEmitter } from "node:events";

import { reportDuring } from "../mistakes";
import { isDrainingOn, openScopes } from "./scope";
import { showStatement, sqlOf } from "./statement";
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
 * Reports a statement with which work on the pool `core` writes outside its transaction, or writes a table that it has read
 * outside. Under `strict`, it throws. `cause` says why a statement that was given to `tx` has another sender.
 * @internal
 */
export function noticeStatement(core: object, sender: unknown, sql: string, cause?: string): void {
  const scopes = openScopes().filter(({ outer }) => outer.pool.core === core);
  const effects = scopes.map(({ outer, transaction }) =>
    showStatement(transaction.handle, sql, outer.pool.dialect, outer.session.sender === sender),
  );
  // Only the innermost work answers for a statement, so that it gets one warning.
  const [scope] = scopes;
  if (scope === undefined) {
    return;
  }
  const table = effects.find(({ tableReadElsewhere }) => tableReadElsewhere !== undefined)?.tableReadElsewhere;
  if (table !== undefined) {
    const advice = "read it on tx, the work's second argument";
    reportDuring(scope.site.finding("read-on-other-connection", { table, advice }));
  }
  if (scope.outer.session.sender === sender || !effects[0]?.writes || isDrainingOn(sender)) {
    return;
  }
  if (cause === undefined) {
    reportDuring(scope.site.finding("other-connection", { advice: "send it on tx, the work's second argument" }));
  } else {
    reportDuring(scope.site.finding("escaped-statement", { cause, advice: "send and await each query on tx itself" }));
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
