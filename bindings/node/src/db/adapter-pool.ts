// Makes an adapter look like a pool. The engine's BEGIN, COMMIT and ROLLBACK become those of the ORM.

import { EventEmitter } from "node:events";

import { databaseError } from "../errors";
import { Request } from "../message";
import { invoke, NO_HANDLE } from "../native";
import { HOOKS } from "./adapter";
import { type AnyAdapter, coreOf, hasCustomTransaction, OrmTransaction } from "./orm-transaction";
import type { Borrowed, Pool, Result, WaitLimit } from "./pool";
import type { Scope } from "./scope";
import { serverCode } from "./server-error";
import { effectsOf } from "./statement";

const NO_RESULT: Result = { rows: [], changed: 0 };

const ignore = (): void => undefined;

/**
 * An ORM lends a connection only for one transaction, so this takes another whenever the engine begins again.
 * @internal
 */
export class AdapterConnection implements Borrowed {
  readonly connection = new EventEmitter();
  /** That of the latest transaction. It outlasts a rollback, so that a late query on `tx` is not taken for another's. */
  sender: unknown;
  readonly #adapter: AnyAdapter;
  readonly #limit: WaitLimit;
  /** The engine's statement that restores the session's settings. Only MySQL has one. */
  readonly #restore: string;
  #transaction: OrmTransaction | undefined;
  /** What the engine is using `#transaction` for. */
  #use: "nothing" | "transaction" | "single statements" = "nothing";
  /** The error of a statement that the server has not answered. Some ORMs hide that their rollback then fails too. */
  #unanswered: { readonly error: unknown } | undefined;
  /**
   * After work has aborted its transaction, the engine begins another to ask whether a part has committed. That question
   * fails, because it would wait for a connection with the work's locks held, while the pool's users wait for those.
   */
  #hasRunWork = false;
  #isDestroyed = false;

  constructor(adapter: AnyAdapter, limit: WaitLimit) {
    this.#adapter = adapter;
    this.#limit = limit;
    const request = new Request().text(adapter.dialect.toUpperCase()).text("restore_limits");
    this.#restore = invoke("databaseSql", NO_HANDLE, request).text();
    // An error that nobody listens to would be thrown.
    this.connection.on("error", ignore);
  }

  /** A `transaction` of the application's own may send statements before it calls the work. */
  get showsAllStatements(): boolean {
    return !hasCustomTransaction(this.#adapter);
  }

  /** Whether a session that the server has ended after `maxIdle` would keep its place in the pool. */
  get needsIdleTimer(): boolean {
    return this.#current().needsIdleTimer;
  }

  inAmbientContext<T>(callback: () => T): T {
    return this.#current().inAmbientContext(callback);
  }

  /** Has the ORM take a connection and begin. */
  async connect(): Promise<void> {
    const transaction = new OrmTransaction(this.#adapter, (reason) => {
      if (this.#transaction === transaction) {
        this.connection.emit("error", reason);
      }
    });
    try {
      await this.#limit(transaction.begun);
      if (this.#isDestroyed) {
        throw new Error("the connection is no longer needed");
      }
    } catch (error) {
      transaction.begun.then(() => transaction.end("rollback")).catch(ignore);
      throw error;
    }
    this.#transaction = transaction;
    this.sender = transaction.sender;
  }

  /** Returns the work's `tx`. */
  lend(scope: Scope): object {
    this.#hasRunWork = true;
    return this.#current().lend(scope);
  }

  async query(sql: string): Promise<unknown> {
    return await this.execute(sql, [], false);
  }

  async execute(sql: string, params: string[], returnsRows: boolean): Promise<Result> {
    const control = params.length === 0 ? effectsOf(sql, this.#adapter.dialect).control : undefined;
    if (control === "begin") {
      await this.#begin();
    } else if (control === "commit") {
      await this.#commit();
    } else if (control === "rollback") {
      await this.#rollBack();
    } else if (sql !== this.#restore || this.#use === "transaction") {
      return await this.#send(sql, params, returnsRows);
    }
    return NO_RESULT;
  }

  async release(): Promise<void> {
    // Tracing would show the rollback after each read as a failure.
    await (this.#use === "single statements" ? this.#commit() : this.#rollBack()).catch(ignore);
  }

  /** If the ORM hides its connection, the rollback follows once the statement in progress has ended. */
  destroy(): void {
    this.#isDestroyed = true;
    const ending = this.#transaction?.disconnect() ? this.#forget()?.end("rollback") : this.#rollBack();
    ending?.catch(ignore);
  }

  #current(): OrmTransaction {
    if (this.#transaction === undefined) {
      throw databaseError("the ORM's transaction has ended", "try the call again");
    }
    return this.#transaction;
  }

  async #begin(): Promise<void> {
    if (this.#hasRunWork) {
      return;
    }
    if (this.#use !== "nothing") {
      await this.release();
    }
    if (this.#transaction === undefined) {
      await this.connect();
    }
    this.#use = "transaction";
  }

  async #send(sql: string, params: string[], returnsRows: boolean): Promise<Result> {
    const { dialect } = this.#adapter;
    if (this.#transaction === undefined && !this.#hasRunWork) {
      await this.connect();
    }
    const transaction = this.#current();
    if (this.#use === "nothing") {
      this.#use = "single statements";
      if (dialect === "mysql") {
        // Inside the ORM's empty transaction, the engine could not choose a level at which its read locks nothing.
        await transaction.execute({ sql: "COMMIT", params: [], returnsRows: false });
      }
    }
    try {
      return await transaction.execute({ sql, params, returnsRows });
    } catch (error) {
      if (serverCode(error, dialect) === undefined) {
        this.#unanswered = { error };
      }
      throw error;
    }
  }

  async #commit(): Promise<void> {
    const transaction = this.#current();
    await this.#restoreSettings();
    this.#forget();
    await transaction.end("commit");
  }

  async #rollBack(): Promise<void> {
    try {
      await this.#restoreSettings();
    } finally {
      await this.#forget()?.end("rollback");
    }
    if (this.#unanswered) {
      throw this.#unanswered.error;
    }
  }

  /** The engine does this after the transaction, when the connection may already serve another caller. */
  async #restoreSettings(): Promise<void> {
    if (this.#restore !== "" && this.#use === "transaction") {
      await this.#current().execute({ sql: this.#restore, params: [], returnsRows: false });
    }
  }

  /** Returns the transaction, on which nothing is sent from now on. */
  #forget(): OrmTransaction | undefined {
    const transaction = this.#transaction;
    this.#transaction = undefined;
    this.#use = "nothing";
    return transaction;
  }
}

/** @internal */
export function adapterPool(adapter: AnyAdapter): Pool {
  const { dialect, [HOOKS]: hooks } = adapter;
  return {
    dialect,
    placeholders: dialect === "postgres" ? "$" : "?",
    core: coreOf(adapter),
    schema: hooks?.schema,
    async borrow(limit): Promise<Borrowed> {
      const connection = new AdapterConnection(adapter, limit);
      await connection.connect();
      return connection;
    },
    hasQueue: () => hooks?.hasQueue?.() ?? false,
  };
}
