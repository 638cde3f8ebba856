// What the engine has granted, from its delivery to its end.

import { onAbort } from "./abort";
import { currentContext } from "./context";
import { LeaseLostError, readError } from "./errors";
import { log } from "./log";
import type { Reply, Request } from "./message";
import { call, invoke, type Operation, watch } from "./native";

/** The operations of one kind of grant. */
export interface GrantKind {
  readonly check: Operation;
  /** A call that ends when the holder should stop. */
  readonly watch: Operation;
}

export const LEASE: GrantKind = { check: "check", watch: "lost" };
export const TERM: GrantKind = { check: "checkTerm", watch: "termEnding" };

const termEnding = (): Error => new DOMException("the term is ending", "AbortError");

/** The reason of a signal whose work has thrown, while a part of it may still be running, as after `Promise.all`. */
export const workFailed = (): Error =>
  new DOMException("the work has failed, and its lock is being released", "AbortError");

/** A lease that its holder has released is not lost. */
const isLoss = (error: unknown): error is LeaseLostError =>
  error instanceof LeaseLostError && error.reason !== "released";

export interface NamedToken {
  readonly name: string;
  readonly token: number;
}

export interface GrantOptions {
  /** The caller's signal, which the grant's own signal follows. */
  readonly signal: AbortSignal | undefined;
  /** Whether work that waits for the grant's signal keeps the event loop alive. */
  readonly keepsAlive: boolean;
  /** Whether other calls of a scope may have the same lease. */
  readonly isReentrant?: boolean;
}

/** What work holds: a grant, or its part of the grants that a transaction keeps. */
export type Held = Pick<Grant, "locks" | "signal" | "check" | "interrupt">;

export class Grant {
  readonly handle: number;
  /** Never empty. */
  readonly locks: readonly [NamedToken, ...NamedToken[]];
  readonly #kind: GrantKind;
  readonly #options: GrantOptions;
  #controller: AbortController | undefined;
  #stopWatching: (() => unknown) | undefined;
  #stopListening: (() => void) | undefined;
  /** Why the holder should stop. It is kept for a signal that is made later. */
  #stopReason: { readonly value: unknown } | undefined;
  #hasEnded = false;

  constructor(kind: GrantKind, locks: readonly NamedToken[], handle: number, options: GrantOptions) {
    this.#kind = kind;
    this.locks = locks as [NamedToken, ...NamedToken[]];
    this.handle = handle;
    this.#options = options;
  }

  /** Reads what `lease::hold` writes. */
  static read(reply: Reply, options: GrantOptions): Grant {
    const locks = reply.list(() => ({ name: reply.text(), token: reply.number() }));
    return new Grant(LEASE, locks, reply.number(), options);
  }

  /** It is made on first use, because most work never reads it. */
  get signal(): AbortSignal {
    this.#controller ??= this.#watch();
    return this.#controller.signal;
  }

  /** Throws if the grant is lost, and returns whether a term is ending. In both cases, the signal has aborted by then. */
  check(): boolean {
    try {
      const reply = invoke(this.#kind.check, this.handle);
      const isEnding = this.#kind === TERM && reply.flag();
      if (isEnding) {
        this.#abort(termEnding);
      }
      return isEnding;
    } catch (error) {
      this.#abortIfLoss(error);
      throw error;
    }
  }

  /** Asks the store, and throws if the lease is lost. An outage is no loss. */
  async confirm(): Promise<void> {
    try {
      await call("confirmLease", this.handle);
    } catch (error) {
      this.#abortIfLoss(error);
      throw error;
    }
  }

  /** Calls `onLoss` when the holder should stop, whatever the caller's signal does. The result cancels this. */
  watchLoss(keepsAlive: boolean, onLoss: (reason: Error) => void): () => unknown {
    const inContext = currentContext();
    return watch(invoke(this.#kind.watch, this.handle).number(), keepsAlive, (reply) => {
      inContext(() => {
        onLoss(reply.isError ? readError(reply) : this.#whyTermEnds());
      });
    });
  }

  /** Checks a lease just before user code gets it. Other code may have aborted the call or blocked the loop since. */
  deliver(): void {
    try {
      this.#options.signal?.throwIfAborted();
      this.check();
    } catch (error) {
      if (this.#options.isReentrant) {
        // A discard would also waive the `atLeast` of the other calls. They report a loss, and the engine logs the rest.
        call("releaseAfterWork", this.handle).catch(() => undefined);
      } else {
        invoke("discard", this.handle);
      }
      throw error;
    }
  }

  /**
   * Ends the grant. The signal of a lease that is still valid does not abort, so that a response that outlives the lock can
   * still be read. That of a term does.
   */
  async end(operation: Operation, request?: Request): Promise<void> {
    if (this.#kind === TERM) {
      this.#abort(termEnding);
    } else if (this.#controller) {
      this.#noticeLoss();
    }
    this.#hasEnded = true;
    this.#stopWatching?.();
    this.#stopListening?.();
    try {
      await call(operation, this.handle, request);
    } catch (error) {
      this.#abortIfLoss(error);
      throw error;
    }
  }

  /** Tells the holder to stop, although the grant may be valid. */
  interrupt(reason: unknown): void {
    this.#noticeLoss();
    this.#abort(() => reason);
  }

  /** Ends the grant after its work has thrown. Returns the error to report: a loss, or else the work's own. */
  async fail(error: unknown, operation: Operation, request?: Request): Promise<unknown> {
    this.#noticeLoss();
    this.#abort(workFailed);
    try {
      await this.end(operation, request);
    } catch (endError) {
      if (endError instanceof LeaseLostError) {
        return error instanceof LeaseLostError ? error : Object.assign(endError, { cause: error });
      }
      log("warn", `${this.locks[0].name} was not released cleanly`, endError);
    }
    return error;
  }

  #noticeLoss(): void {
    try {
      this.check();
    } catch {
      // The signal has aborted, and the end of the grant reports the loss.
    }
  }

  /** A term that is still valid also tells its leader to stop, when renewals are failing or the client is closed. */
  #whyTermEnds(): Error {
    try {
      invoke(this.#kind.check, this.handle);
    } catch (error) {
      if (isLoss(error)) {
        return error;
      }
    }
    return termEnding();
  }

  #abortIfLoss(error: unknown): void {
    if (isLoss(error)) {
      this.#abort(() => error);
    }
  }

  /** The first reason stands. */
  #abort(reason: () => unknown): void {
    const { signal } = this.#options;
    this.#stopReason ??= { value: signal?.aborted ? signal.reason : reason() };
    this.#controller?.abort(this.#stopReason.value);
  }

  #watch(): AbortController {
    const controller = new AbortController();
    if (this.#stopReason) {
      controller.abort(this.#stopReason.value);
    }
    if (this.#hasEnded) {
      return controller;
    }
    const { signal, keepsAlive } = this.#options;
    this.#stopWatching = this.watchLoss(keepsAlive, (reason) => {
      controller.abort(reason);
    });
    const follow = (): void => {
      controller.abort(signal?.reason);
    };
    this.#stopListening = signal && onAbort(signal, follow);
    return controller;
  }
}
