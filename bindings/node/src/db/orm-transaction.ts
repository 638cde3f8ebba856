// Keeps an ORM's transaction open, by not returning from its callback until the engine commits or rolls back.

import { AsyncResource } from "node:async_hooks";

import { databaseError } from "../errors";
import { captureLockScopes } from "../identity";
import { describe } from "../input";
import { type Adapter, type AdapterStatement, type AttachedHooks, type Attachment, type Gate, HOOKS } from "./adapter";
import { registerTx, scopeOf } from "./lend";
import type { Result } from "./pool";
import { isCalledFrom, type Scope } from "./scope";
import { hasRolledBack } from "./server-error";
import { controlOf } from "./statement";
import { trackWork } from "./work-context";

/** @internal */
export type AnyAdapter = Adapter<object> & { readonly [HOOKS]?: AttachedHooks<object> };

type Ending = "commit" | "rollback";

/** Makes the ORM roll back. */
class RollbackRequest extends Error {}

const ignore = (): void => undefined;

function brokenAdapter(problem: string): Error {
  const hint = "call the work once with a new transaction's object, await it, and let its error through";
  return databaseError(`the adapter's transaction() ${problem}`, hint);
}

function cellText(cell: string | Uint8Array | null | undefined): string | undefined {
  return cell instanceof Uint8Array ? Buffer.from(cell).toString() : cell?.toString();
}

/** @internal */
export class OrmTransaction implements Gate {
  /** Resolves once the ORM has begun. */
  readonly begun: Promise<void>;
  readonly #adapter: AnyAdapter;
  readonly #onLost: (reason: unknown) => void;
  /** Settles once the ORM has given its connection back. */
  #finished: Promise<void> | undefined;
  #state: "beginning" | "open" | "ending" | "ended" = "beginning";
  #tx: object | undefined;
  #attachment: Attachment | undefined;
  /** Has the asynchronous context of the ORM's callback. */
  #ambient: AsyncResource | undefined;
  #decide: ((ending: Ending) => void) | undefined;
  /** The outermost work, once that has been given the transaction. */
  #scope: Scope | undefined;
  #stopTracking: (() => void) | undefined;
  #ownStatements = 0;

  /** `onLost` is called if the connection fails, or if the ORM ends the transaction by itself. */
  constructor(adapter: AnyAdapter, onLost: (reason: unknown) => void) {
    this.#adapter = adapter;
    this.#onLost = onLost;
    this.begun = new Promise((resolve, reject) => {
      this.#finished = this.#run(resolve);
      this.#finished.catch(reject);
    });
  }

  get sender(): unknown {
    return this.#attachment?.sender;
  }

  /** Whether the statements pass the gate, but nothing tells that the server has ended the session. */
  get needsIdleTimer(): boolean {
    return this.#attachment !== undefined && this.#attachment.wire === undefined;
  }

  /** Runs code as the ORM's callback would, so that it finds an ambient transaction. Its lock scopes stay the caller's. */
  inAmbientContext<T>(callback: () => T): T {
    const inLockScopes = captureLockScopes();
    return this.#ambient ? this.#ambient.runInAsyncScope(() => inLockScopes(callback)) : callback();
  }

  /** Joined work gets the same object as the outermost. Its caller's context tells them apart. */
  lend(scope: Scope): object {
    const tx = this.#openTx();
    if (this.#scope === undefined) {
      this.#scope = scope;
      this.#stopTracking = trackWork();
      registerTx(tx, scope);
      this.#adapter[HOOKS]?.patches?.reportMissing();
    }
    return tx;
  }

  async execute(statement: AdapterStatement): Promise<Result> {
    let result: unknown;
    this.#ownStatements++;
    try {
      result = await this.#adapter.execute(this.#openTx(), statement);
    } finally {
      this.#ownStatements--;
    }
    if (statement.returnsRows && Array.isArray(result)) {
      return { rows: result.map((row: object) => Object.values(row).map(cellText)), changed: 0 };
    }
    if (!statement.returnsRows && typeof result === "number") {
      return { rows: [], changed: result };
    }
    const hint = "return an array of rows if returnsRows is set, and otherwise the number of changed rows";
    throw databaseError(`the adapter's execute() has returned ${describe(result)}`, hint);
  }

  async end(ending: Ending): Promise<void> {
    if (this.#state === "open") {
      this.#state = "ending";
      this.#decide?.(ending);
    }
    try {
      await this.#finished;
    } catch (error) {
      if (ending === "commit" || !(error instanceof RollbackRequest)) {
        throw error;
      }
    }
  }

  /** Closes the connection, if the ORM shows it. Returns whether it has. */
  disconnect(): boolean {
    const wire = this.#attachment?.wire;
    if (wire === undefined || this.#state !== "open") {
      return false;
    }
    wire.close();
    return true;
  }

  admit(sql: string): () => void {
    const scope = this.#scope;
    if (scope === undefined || this.#isOwnStatement(scope)) {
      return ignore;
    }
    const sender = scope.sender();
    scope.outer.session.lost.throwIfAborted();
    if (controlOf(sql, this.#adapter.dialect) !== undefined) {
      const hint = "remove that: the transaction commits if the work returns, and rolls back if it throws";
      const error = databaseError("the work has tried to begin or end the transaction of db", hint);
      scope.outer.spoil(error);
      throw error;
    }
    const settle = sender.addStatement();
    const restartTimer = scope.outer.session.idle.addStatement();
    return () => {
      restartTimer();
      settle();
    };
  }

  addPending(): () => void {
    const scope = this.#scope;
    return scope === undefined || this.#isOwnStatement(scope) ? ignore : scope.sender().addPending();
  }

  noticeFailure(error: unknown): void {
    if (hasRolledBack(error, this.#adapter.dialect)) {
      this.#scope?.outer.spoil(error);
    }
  }

  /** Returns whether the caller is the engine, or the ORM as it commits or rolls back. */
  #isOwnStatement({ outer }: Scope): boolean {
    return (this.#ownStatements > 0 || this.#state === "ending") && !isCalledFrom(outer);
  }

  #openTx(): object {
    if (this.#tx === undefined || this.#state !== "open") {
      throw databaseError("the ORM's transaction has ended", "await every query and nested call inside the work");
    }
    return this.#tx;
  }

  async #run(onBegun: () => void): Promise<void> {
    let holding: Promise<void> | undefined;
    try {
      await this.#adapter.transaction((tx) => (holding = this.#hold(tx, onBegun)));
      if (this.#state !== "ending") {
        throw brokenAdapter("has returned before its work");
      }
      // An adapter that swallows an error must not make a rollback look like a commit.
      await holding;
    } catch (error) {
      if (this.#state === "open") {
        this.#state = "ended";
        this.#onLost(error);
      }
      throw error;
    } finally {
      this.#state = "ended";
      holding?.catch(ignore);
      this.#decide?.("rollback");
      this.#detach();
    }
  }

  /** The ORM's callback. */
  async #hold(tx: object, onBegun: () => void): Promise<void> {
    if (this.#tx !== undefined) {
      // A retry after a failed commit would commit an empty transaction.
      throw brokenAdapter("has called its work twice");
    }
    if (Object(tx) !== tx) {
      throw brokenAdapter(`has given its work ${describe(tx)}`);
    }
    if (scopeOf(tx)?.outer.isOpen) {
      // Leasehold would take the end of the callback for a commit.
      throw brokenAdapter("has given its work a transaction that is already open");
    }
    this.#tx = tx;
    // cls-hooked forgets the context of a resource that is destroyed.
    this.#ambient = new AsyncResource("leasehold.transaction", { requireManualDestroy: true });
    this.#attachment = await this.#adapter[HOOKS]?.attach(tx, this);
    if (this.#state !== "beginning") {
      // Knex calls back even after its BEGIN has failed.
      this.#detach();
      return;
    }
    // Drizzle does not listen to its connection, so the server could end the process by ending that.
    this.#attachment?.wire?.core.on("error", this.#onLost);
    const ending = await new Promise<Ending>((resolve) => {
      this.#decide = resolve;
      this.#state = "open";
      onBegun();
    });
    this.#attachment?.prepareEnd?.();
    if (ending === "rollback") {
      throw new RollbackRequest("Leasehold is rolling the transaction back");
    }
  }

  #detach(): void {
    this.#attachment?.wire?.core.off("error", this.#onLost);
    this.#attachment?.detach?.();
    this.#stopTracking?.();
    this.#ambient?.emitDestroy();
  }
}
