// Makes `tx`: the driver's connection, on which the work can neither end its transaction nor outlast it.

import { databaseError } from "../errors";
import type { Outer } from "./outer";
import type { Scope } from "./scope";
import { checkStatement, type Control, sqlOf } from "./statement";
import { bindCallbacks } from "./work-context";

type Callback = (error: unknown, ...results: unknown[]) => unknown;

/** The drivers' methods that would end the transaction, or hand it to the pool's next user. */
const ENDING = new Set<unknown>([
  "release",
  "end",
  "beginTransaction",
  "commit",
  "rollback",
  "reset",
  "changeUser",
  Symbol.dispose,
  Symbol.asyncDispose,
]);
const SENDING = new Set<unknown>(["query", "execute", "prepare"]);

const scopes = new WeakMap<object, Scope>();

/**
 * Returns the work that was given this value as `tx`.
 * @internal
 */
export function scopeOf(value: unknown): Scope | undefined {
  return scopes.get(value as object);
}

/** @internal */
export function registerTx(tx: object, scope: Scope): void {
  scopes.set(tx, scope);
}

const isCallback = (value: unknown): value is Callback => typeof value === "function";

/** Answers in the form that the caller has chosen: by its callback, or else with a promise. */
function runControl(sender: Scope, control: Control, args: readonly unknown[]): unknown {
  const result = sender.savepoints.run(control).finally(sender.addPending());
  const { callback: option } = Object(args[0]) as { callback?: unknown };
  const callback = [...args, option].find(isCallback);
  if (callback === undefined) {
    return result;
  }
  // mysql2's promise has the callback's arguments as an array.
  const isMysql = sender.outer.pool.dialect === "mysql";
  void result.then((value) => callback(null, ...(isMysql ? (value as unknown[]) : [value])), callback);
  return undefined;
}

function sendToMysql(outer: Outer, args: readonly unknown[], send: (args: unknown[]) => unknown): unknown {
  const position = outer.statementCount;
  const notice = (error: unknown): void => {
    outer.noticeFailure(error, outer.statementCount === position);
  };
  const noticing = (callback: Callback): Callback => {
    return (error, ...results) => {
      notice(error);
      return callback(error, ...results);
    };
  };
  const sent = send(args.map((arg) => (isCallback(arg) ? noticing(arg) : arg)));
  if (!(sent instanceof Promise)) {
    return sent;
  }
  return sent.catch((error: unknown) => {
    notice(error);
    throw error;
  });
}

/**
 * A statement that came after the work, as from the other half of a failed `Promise.all`, would commit by itself or join
 * the transaction of the pool's next user.
 */
function send(scope: Scope, method: unknown, args: unknown[], original: (args: unknown[]) => unknown): unknown {
  const sender = scope.sender();
  const { dialect } = scope.outer.pool;
  const control = checkStatement(sqlOf(args[0]), dialect);
  if (control !== undefined) {
    return runControl(sender, method === "prepare" ? "other" : control, args);
  }
  const settle = sender.addStatement();
  let sent: unknown;
  try {
    const bound = bindCallbacks(args);
    sent = dialect === "mysql" ? sendToMysql(scope.outer, bound, original) : original(bound);
    return sent instanceof Promise ? sent.finally(settle) : sent;
  } finally {
    // The driver queues a statement with a callback before the commit.
    if (!(sent instanceof Promise)) {
      settle();
    }
  }
}

function guard(scope: Scope, connection: object): object {
  const get = (_: object, name: string | symbol): unknown => {
    const member: unknown = Reflect.get(connection, name);
    if (name === "connection" && member === scope.outer.session.sender) {
      // Knex and TypeORM need this connection of mysql2, which has the callback API.
      return guard(scope, member as object);
    }
    if (typeof member !== "function" || !(ENDING.has(name) || SENDING.has(name))) {
      return member;
    }
    return (...args: unknown[]): unknown => {
      if (ENDING.has(name)) {
        const hint = "remove the call: the transaction commits if the work returns, and rolls back if it throws";
        throw databaseError(`the work must not call ${String(name)}() on its connection`, hint);
      }
      return send(scope, name, args, (given) => Reflect.apply(member, connection, given));
    };
  };
  return new Proxy(connection, { get });
}

/** @internal */
export function lend(scope: Scope, connection: object): object {
  const tx = guard(scope, connection);
  registerTx(tx, scope);
  return tx;
}
