// Runs work in a database transaction: one of its own, or that of the work around it.

import { onAbort } from "../abort";
import { BusyError, databaseError, nameLock } from "../errors";
import { describeFingerprint, type Fingerprint } from "../fingerprint";
import type { Grant, Held, NamedToken } from "../grant";
import { Request } from "../message";
import { invoke, NO_HANDLE } from "../native";
import type { Adapter } from "./adapter";
import { AdapterConnection } from "./adapter-pool";
import type { Database, Use } from "./database";
import { lend } from "./lend";
import { Outer } from "./outer";
import { describeDriver, noteSchema, runAlone, type Step, Transaction } from "./phases";
import type { Pool } from "./pool";
import { recognize } from "./recognize";
import { Scope, scopeOn } from "./scope";
import type { PoolWait } from "./session";

/** The engine only ever lowers the idle limit of a connection, so this leaves it as it is. */
const NO_IDLE_LIMIT_MILLIS = 24 * 86_400_000;

/** @internal */
export interface Plan<T> {
  readonly work: (tx: unknown, scope: Scope) => T | PromiseLike<T>;
  /** Adds the work's result to the request that commits it. */
  readonly describeResult?: (request: Request, value: T) => Request;
  /** Aborts when nobody waits for the work any more. */
  readonly abandoned?: AbortSignal | undefined;
  /** What the work's lease shows, if that is not the grant itself. */
  readonly held?: Held;
  /** Set for an idempotent call that uses the grant of an earlier one in its transaction. */
  readonly again?: { readonly fingerprint: Fingerprint | undefined };
}

/**
 * The work's value, or else the record of an earlier commit: a call's result as JSON, or who has done a job.
 * @internal
 */
export type Outcome<T> = { readonly ran: true; readonly value: T } | { readonly ran: false; readonly record: string };

/**
 * Work that has a connection of the pool and waits for another may be one of many that hold them all.
 * @internal
 */
export function isPoolWaitLimited({ pool, wait }: Use): boolean {
  return wait !== undefined || scopeOn(pool) !== undefined;
}

/**
 * Returns how long a sweep or a `forget` waits for a connection. They have no `wait` of their own.
 * @internal
 */
export function waitInsideWork(pool: Pool, name: string): PoolWait | undefined {
  return scopeOn(pool) && { name, millis: invoke("connectionWaitWithoutLease").duration() ?? 0 };
}

function poolWait(grant: Grant, use: Use): PoolWait | undefined {
  if (!isPoolWaitLimited(use)) {
    return undefined;
  }
  const millis = invoke("connectionWait", grant.handle, new Request().duration(use.wait)).duration() ?? 0;
  return { name: grant.locks[0].name, millis, own: use.wait };
}

interface Created {
  readonly handle: number;
  readonly maxIdle: number | undefined;
}

/** Creates the engine's transaction, and tells it of the work that it joins, whose commit its mistakes also stop. */
function newTransaction<T>(grant: Grant, use: Use, parent: Scope | undefined, { again }: Plan<T>): Created {
  const isJoined = parent !== undefined;
  const request = describeDriver(use.pool).flag(isJoined).duration(use.maxIdle).duration(use.wait);
  describeFingerprint(request.flag(again !== undefined), again?.fingerprint);
  const created = invoke("newTransaction", grant.handle, request.text(undefined));
  const handle = created.number();
  noteSchema(handle, use.pool);
  const around = parent?.openTransactions() ?? [];
  if (around.length > 0) {
    const handles = new Request().number(around.length);
    around.forEach((outer) => handles.number(outer));
    invoke("nestTransaction", handle, handles);
  }
  return { handle, maxIdle: created.duration() };
}

function newScope(outer: Outer, transaction: Transaction, parent: Scope | undefined, { site }: Use, held: Held): Scope {
  return new Scope(outer, transaction, parent, site, (reason) => {
    held.interrupt(reason);
  });
}

function txOf(scope: Scope): object {
  const { borrowed } = scope.outer.session;
  return borrowed instanceof AdapterConnection ? borrowed.lend(scope) : lend(scope, borrowed.connection);
}

/** Runs the outermost work, and tells it to stop if the transaction ends before it does. */
async function runOutermost<T>(scope: Scope, plan: Plan<T>): Promise<T> {
  const { session, maxIdle } = scope.outer;
  const { borrowed } = session;
  const stopListening = onAbort(session.lost, () => {
    scope.interrupt(session.lost.reason);
  });
  try {
    if (!(borrowed instanceof AdapterConnection)) {
      return await scope.run(() => plan.work(txOf(scope), scope));
    }
    if (borrowed.needsIdleTimer) {
      session.idle.start(maxIdle, () => {
        session.destroy(scope.transaction.expire());
      });
    }
    return await borrowed.inAmbientContext(() => scope.run(() => plan.work(txOf(scope), scope)));
  } finally {
    session.idle.stop();
    stopListening?.();
  }
}

async function open(transaction: Transaction, { locks }: Grant, phase: "open" | "open_fresh"): Promise<Step> {
  try {
    return await transaction.run(new Request().text(phase));
  } catch (error) {
    if (error instanceof BusyError) {
      const isBusy = ({ name }: NamedToken): boolean => `:${error.lockName}`.endsWith(`:${name}`);
      nameLock(error, (locks.find(isBusy) ?? locks[0]).name);
    }
    throw error;
  }
}

/** Opening may wait for another transaction, and only closing the connection ends such a wait. */
async function openOwn(transaction: Transaction, grant: Grant): Promise<Step> {
  const { signal } = grant;
  const stopListening = onAbort(signal, () => {
    transaction.session.destroy(signal.reason);
  });
  try {
    return await open(transaction, grant, "open");
  } finally {
    stopListening?.();
    signal.throwIfAborted();
  }
}

/** Does the work of an open transaction, and closes that. */
async function complete<T>({ outer, transaction }: Scope, plan: Plan<T>, work: () => Promise<T>): Promise<T> {
  let value: T;
  try {
    value = await work();
  } catch (error) {
    const rollback = outer.finalRollback(error);
    if (rollback !== undefined) {
      transaction.noteLastFailure(rollback);
    }
    const { text: note } = await transaction.run(new Request().text("abort"));
    if (note !== "" && error instanceof Error && !error.message.includes(note)) {
      Reflect.set(error, "message", `${error.message} (${note})`);
    }
    throw error;
  }
  const close = new Request().text("close");
  await transaction.run(plan.describeResult?.(close, value) ?? close.text(undefined));
  return value;
}

/**
 * Commits the work, unless the database says that it is done. The caller ends the grant afterwards.
 * @internal
 */
export async function transact<T>(grant: Grant, use: Use, plan: Plan<T>): Promise<Outcome<T>> {
  const wait = poolWait(grant, use);
  const created = newTransaction(grant, use, undefined, plan);
  const transaction = await Transaction.connect(use.pool, created.handle, wait, grant.signal);
  const { session } = transaction;
  const outer = new Outer(transaction, created.maxIdle ?? NO_IDLE_LIMIT_MILLIS);
  const scope = newScope(outer, transaction, undefined, use, grant);
  const stopAbandoning = plan.abandoned && onAbort(plan.abandoned, session.destroy);
  const work = async (): Promise<T> => {
    const value = await runOutermost(scope, plan);
    await outer.verify();
    return value;
  };
  let isCommitted = false;
  try {
    const opened = await openOwn(transaction, grant);
    if (opened.kind === "done") {
      return { ran: false, record: opened.text };
    }
    const value = await complete(scope, plan, work);
    isCommitted = true;
    return { ran: true, value };
  } finally {
    stopAbandoning?.();
    await outer.end(isCommitted);
  }
}

/**
 * Does the work under a savepoint in the transaction of `parent`, unless the database says that it is done. The caller has
 * its turn there, and keeps the grant until that transaction has ended.
 * @internal
 */
export async function join<T>(parent: Scope, grant: Grant, use: Use, plan: Plan<T>): Promise<Outcome<T>> {
  parent.checkOpen();
  const { outer } = parent;
  const held = plan.held ?? grant;
  // The idle limit is that of the outermost work, which joined work must not shorten.
  const joinedUse = { ...use, maxIdle: NO_IDLE_LIMIT_MILLIS };
  const transaction = new Transaction(newTransaction(grant, joinedUse, parent, plan).handle, outer.session);
  const scope = newScope(outer, transaction, parent, use, held);
  const undoJoined = outer.mark();
  const work = async (): Promise<T> => {
    // Closing the connection would have ended the outer work too, so an abort during the opening takes effect only now.
    held.signal.throwIfAborted();
    return await scope.run(() => plan.work(txOf(scope), scope));
  };
  parent.child = scope;
  try {
    const opened = await open(transaction, grant, outer.isFresh ? "open_fresh" : "open");
    const outcome: Outcome<T> =
      opened.kind === "done"
        ? { ran: false, record: opened.text }
        : { ran: true, value: await complete(scope, plan, work) };
    outer.add(transaction);
    return outcome;
  } catch (error) {
    undoJoined();
    if (!transaction.free()) {
      // The savepoint is gone, as after a deadlock on MySQL.
      outer.spoil(error);
    } else if (scope.hasForeignStatements) {
      const problem = "nested work has failed, and its rollback has undone statements that were sent beside it";
      const spoiled = databaseError(problem, "await a nested lock, call or job before you send other queries on tx");
      outer.spoil(Object.assign(spoiled, { cause: error }));
    }
    throw error;
  } finally {
    parent.child = undefined;
    outer.isFresh = false;
  }
}

/** Deletes the expired rows of `leasehold_done`, and returns their number. Schedule it as a job. */
export function sweep(db: Database): Promise<number>;
/** Deletes the expired rows of `leasehold_done` through an ORM, and returns their number. */
export function sweep<Tx>(db: Adapter<Tx>): Promise<number>;
export async function sweep(db: unknown): Promise<number> {
  const pool = recognize(db, "the argument of sweep()");
  const handle = invoke("newSweep", NO_HANDLE, describeDriver(pool)).number();
  return (await runAlone(pool, handle, "sweep", waitInsideWork(pool, "the sweep"))).number;
}
