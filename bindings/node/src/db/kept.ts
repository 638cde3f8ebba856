// The locks that a transaction keeps. The engine's `KeptLocks` decides what is lent, how long a block waits, and when a
// lease is released. This file holds the leases, and does the waiting.

import { follow, MAX_TIMER_MILLIS, unlessAborted } from "../abort";
import { acquire, describeLock, type Waiting, type WantedLock } from "../acquire";
import type { Connection } from "../connection";
import { LeaseLostError } from "../errors";
import { Grant, type Held } from "../grant";
import type { Identity } from "../identity";
import { log } from "../log";
import { type Reply, Request } from "../message";
import { refuse } from "../mistakes";
import { invoke, type Operation } from "../native";
import { Block } from "./block";

/**
 * Each transaction has a machine to itself, and so lends nothing to another. A call that the work starts without awaiting
 * it must not get the lock before the work has committed.
 */
const TRANSACTION = 1;
const NONE = 0;
const OWN_CONNECTION = 1;
const OTHER_CONNECTION = 2;

/** Ends a wait in the store, because another block has got one of its names, which the transaction now keeps. */
const OVERTAKEN = Symbol("overtaken");

const UNCOMMITTED =
  "that transaction has used the lock, and has yet to commit; write db: false on each use if the lock guards nothing in " +
  "the database, or else give it the work's tx as db";

let lastBlock = 0;

/**
 * What a block asks for.
 * @internal
 */
export interface Claim extends Waiting {
  readonly client: Connection;
  readonly lock: WantedLock;
  /** Whether a wait for the signal of its lease keeps the event loop alive. */
  readonly keepsAlive: boolean;
}

/** What the machine is told of a block. */
interface BlockRequest {
  readonly block: number;
  readonly client: Connection;
  readonly lock: WantedLock;
  readonly wait?: number | undefined;
  /** Set for a lock with `db`. */
  readonly connection?: number;
  /** Set for the lock that has begun the transaction, and so is not inside it. */
  readonly isOutermost?: boolean;
}

type Entry = Claim & BlockRequest;

/** What a block must ask the store for. */
interface Missing {
  readonly lock: WantedLock;
  readonly wait: number | undefined;
}

/**
 * The kinds of request that the machine has told to take turns since the last block, or the transaction, began or ended. Of
 * 500 equal blocks, only the first need ask.
 */
type StillWaiting = Set<string>;

/** Writes what `kept::read_request` reads. */
function describe({ block, client, lock, wait, connection = NONE, isOutermost = false }: BlockRequest): Request {
  const isJoined = connection !== NONE;
  const around = isOutermost ? [] : [TRANSACTION];
  const scope = lock.identity?.id ?? NONE;
  // Nothing tells the tasks of Node.js apart, but a scope counts as one holder.
  const caller = scope;
  const request = describeLock(new Request().number(client.currentHandle), lock);
  request.duration(wait).flag(isJoined).number(around.length);
  around.forEach((transaction) => request.number(transaction));
  return request.number(block).number(caller).number(scope).number(connection);
}

function readMissing(reply: Reply, lock: WantedLock): Missing {
  const names = reply.list(() => reply.text());
  const wait = reply.duration();
  const identity = reply.flag() ? lock.identity : undefined;
  return { lock: { ...lock, names, identity }, wait };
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

/**
 * Returns how long a lock without a `wait` waits if its caller may be the one who holds it.
 * @internal
 */
export async function defaultLimit(client: Connection, lock: WantedLock): Promise<number | undefined> {
  // The client's configuration may set the TTL.
  await client.handle();
  const machine = invoke("newKeptLocks").number();
  try {
    return invoke("waitLimit", machine, describe({ block: NONE, client, lock })).duration();
  } finally {
    invoke("freeKeptLocks", machine);
  }
}

/** @internal */
export class KeptLocks {
  /** The engine's machine, which the first inner lock creates. */
  #machine: number | undefined;
  /** The blocks that have got their leases without the machine, and that it has yet to learn of. */
  readonly #unannounced: BlockRequest[] = [];
  /** The leases, by the block that has acquired each. */
  readonly #grants = new Map<number, Grant>();
  /** The block of the lock that has begun the transaction. That lock releases its own lease. */
  #outermost: number | undefined;
  /** The inner blocks that have not ended. They may outlive the transaction, and need the machine until then. */
  #openBlocks = 0;
  /** What the waiting blocks do after a change, in their order of arrival. */
  readonly #waiters = new Set<(stillWaiting: StillWaiting) => void>();
  /** The leases under which the transaction has sent statements, each with the scope of the last block that did. */
  readonly #usedBy = new Map<Grant, Identity | undefined>();
  readonly #watchStatements: () => () => boolean;
  #hasEnded = false;

  /** `watchStatements` returns a function that tells whether the transaction may have had a statement since. */
  constructor(watchStatements: () => () => boolean) {
    this.#watchStatements = watchStatements;
  }

  addOutermost(client: Connection, lock: WantedLock, grant: Grant): void {
    const block = (this.#outermost = ++lastBlock);
    this.#grants.set(block, grant);
    this.#unannounced.push({ block, client, lock, connection: OWN_CONNECTION, isOutermost: true });
  }

  /** Returns whether a lock with `db` on another connection would find that its own scope has passed the fence here. */
  hasOwnFence(client: Connection, lock: WantedLock): boolean {
    if (this.#hasEnded) {
      return false;
    }
    const block = ++lastBlock;
    this.#ask("enterBlock", describe({ block, client, lock, connection: OTHER_CONNECTION }).duration(0));
    const isBehind = this.#ask("isBehindOwnFence", new Request().number(block)).flag();
    this.#ask("leaveBlock", new Request().number(block));
    return isBehind;
  }

  /** Waits for the locks of a block with `db`. `signal` is the one that the block's own follows. */
  async join(claim: Claim, signal: AbortSignal | undefined): Promise<Block> {
    const entry = { ...claim, block: ++lastBlock, connection: OWN_CONNECTION };
    const reply = await this.#obtain(entry);
    this.#keep(entry.block, reply);
    return this.#admit(entry, reply, signal);
  }

  /** Waits for the locks of a block without `db`. If they are neither kept nor borrowed, it gets a grant of its own. */
  async enter(claim: Claim): Promise<Block | Grant> {
    const { lock, signal, keepsAlive } = claim;
    const entry = { ...claim, block: ++lastBlock };
    const reply = await this.#obtain(entry);
    const isKept = this.#keep(entry.block, reply);
    if (reply && !isKept && this.#leasesOf(entry.block).length <= 1) {
      await this.#leave(entry.block);
      return Grant.read(reply, { signal, keepsAlive, isReentrant: lock.identity !== undefined });
    }
    const block = this.#admit(entry, reply, signal);
    if (block.grants.some((grant) => this.#guardsUncommittedWork(grant, lock))) {
      await this.#leave(entry.block);
      refuse({ mistake: "inferred-join", details: { name: lock.names.join(", "), advice: UNCOMMITTED } });
    }
    return block;
  }

  /** Releases the locks, now that the transaction has ended. A block that has outlived it releases its own. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#machine === undefined) {
      this.#unannounced.length = 0;
      return;
    }
    if (this.#outermost !== undefined) {
      this.#ask("leaveBlock", new Request().number(this.#outermost));
    }
    await this.#releaseDue(this.#ask("endKeeping", new Request().number(TRANSACTION)));
  }

  /** A block without `db` may be another request's, which would not see that work. A scope proves that it is not. */
  #guardsUncommittedWork(grant: Grant, { identity }: WantedLock): boolean {
    const isOwn = identity !== undefined && this.#usedBy.get(grant) === identity;
    return !this.#hasEnded && this.#usedBy.has(grant) && !isOwn;
  }

  /** Calls the machine, once that exists and knows all the leases. */
  #ask(operation: Operation, request: Request): Reply {
    if (this.#machine === undefined) {
      this.#machine = invoke("newKeptLocks").number();
      // Joined work goes on after its transaction if the connection dies.
      if (this.#hasEnded) {
        invoke("endKeeping", this.#machine, new Request().number(TRANSACTION));
      }
    }
    for (const adopted of this.#unannounced.splice(0)) {
      invoke("adoptLease", this.#machine, describe(adopted));
      this.#keep(adopted.block, undefined);
    }
    return invoke(operation, this.#machine, request);
  }

  /** Returns the reply that has the block's own lease, or `undefined` if it has borrowed all its locks. */
  async #obtain(entry: Entry): Promise<Reply | undefined> {
    entry.signal?.throwIfAborted();
    this.#openBlocks++;
    try {
      await entry.client.handle();
      const started = performance.now();
      const missing = await this.#awaitTurn(entry, started);
      return missing && (await this.#acquire(entry, missing, started));
    } catch (error) {
      await this.#leave(entry.block);
      if (error === OVERTAKEN) {
        return await this.#obtain(entry);
      }
      throw error;
    }
  }

  /** Returns what the block still needs once it is its turn, or once its wait has run out. */
  async #awaitTurn(entry: Entry, started: number): Promise<Missing | undefined> {
    const { client, lock, connection } = entry;
    const sameRequests = JSON.stringify([client.id, lock.kind, lock.names, lock.identity?.id, connection]);
    let timer: NodeJS.Timeout | undefined;
    let onTurn: (missing: Missing | undefined) => void;
    const turn = new Promise<Missing | undefined>((resolve) => (onTurn = resolve));
    const stopWaiting = (): void => {
      clearTimeout(timer);
      this.#waiters.delete(tryEntering);
    };
    const tryEntering = (stillWaiting?: StillWaiting): void => {
      if (timer !== undefined && stillWaiting?.has(sameRequests)) {
        return;
      }
      const reply = this.#ask("enterBlock", describe(entry).duration(performance.now() - started));
      const answer = reply.text();
      if (answer !== "take_turns") {
        stopWaiting();
        onTurn(answer === "acquire" ? readMissing(reply, lock) : undefined);
        return;
      }
      stillWaiting?.add(sameRequests);
      const timeLeft = reply.duration();
      if (timeLeft !== undefined) {
        clearTimeout(timer);
        timer = setTimeout(tryEntering, Math.min(timeLeft, MAX_TIMER_MILLIS));
      }
    };
    try {
      this.#waiters.add(tryEntering);
      tryEntering();
      return await unlessAborted(turn, entry.signal);
    } finally {
      stopWaiting();
    }
  }

  /** Waits in the store. After each change, the machine decides whether that wait is still needed. */
  async #acquire(entry: Entry, { lock, wait }: Missing, started: number): Promise<Reply> {
    const waiting = new AbortController();
    const stopFollowing = follow(waiting, [entry.signal]);
    const noticeChange = (): void => {
      const reply = this.#ask("waitLimit", describe(entry));
      // The limit comes first.
      reply.duration();
      if (reply.text() === "enter_again") {
        waiting.abort(OVERTAKEN);
      }
    };
    try {
      this.#waiters.add(noticeChange);
      noticeChange();
      const waited = performance.now() - started;
      const isDefaultLimit = wait !== undefined && entry.wait === undefined;
      const { client, ignoresHolder } = entry;
      return await acquire(client, lock, { wait, signal: waiting.signal, ignoresHolder, waited, isDefaultLimit });
    } finally {
      stopFollowing();
      this.#waiters.delete(noticeChange);
    }
  }

  /** Reports the lease that a block has acquired, if any. Returns whether the transaction keeps the block's leases. */
  #keep(block: number, acquired: Reply | undefined): boolean {
    if (acquired) {
      this.#ask("blockAcquired", new Request().number(block));
    }
    return this.#ask("keepBlock", new Request().number(block).number(TRANSACTION)).flag();
  }

  #leasesOf(block: number): number[] {
    return this.#ask("leasesOfBlock", new Request().number(block)).list((reply) => reply.number());
  }

  #admit({ block, lock, keepsAlive }: Entry, acquired: Reply | undefined, signal: AbortSignal | undefined): Block {
    if (acquired) {
      this.#grants.set(block, Grant.read(acquired, { signal: undefined, keepsAlive }));
    }
    const grants = this.#leasesOf(block).flatMap((lease) => this.#grants.get(lease) ?? []);
    // A borrowed grant may have further locks.
    const granted = grants.flatMap((grant) => grant.locks);
    const locks = [...new Set(lock.names)].sort().flatMap((name) => granted.find((it) => it.name === name) ?? []);
    this.#wakeWaiters();
    const hasSentStatements = this.#watchStatements();
    return new Block(locks as unknown as Held["locks"], grants, signal, async () => {
      if (hasSentStatements()) {
        grants.forEach((grant) => this.#usedBy.set(grant, lock.identity));
      }
      await this.#leave(block);
    });
  }

  async #leave(block: number): Promise<void> {
    this.#openBlocks--;
    await this.#releaseDue(this.#ask("leaveBlock", new Request().number(block)));
  }

  /** Follows the end of a block or of the transaction. `due` has the leases to release. */
  async #releaseDue(due: Reply): Promise<void> {
    const leases = due.list((reply) => reply.number()).filter((lease) => lease !== this.#outermost);
    const grants = leases.flatMap((lease) => this.#grants.get(lease) ?? []);
    this.#wakeWaiters();
    if (this.#hasEnded && this.#openBlocks === 0) {
      invoke("freeKeptLocks", this.#machine);
      this.#machine = undefined;
    }
    await Promise.all(grants.map(release));
  }

  #wakeWaiters(): void {
    const stillWaiting = new Set<string>();
    for (const wake of this.#waiters) {
      wake(stillWaiting);
    }
  }
}
