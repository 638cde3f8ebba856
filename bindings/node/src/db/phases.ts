// Runs the phases of a transaction. The engine has all the SQL and makes every decision; this executes its steps.

import { unlessAborted } from "../abort";
import { type Reply, Request } from "../message";
import { call, invoke } from "../native";
import type { Pool } from "./pool";
import { serverCode } from "./server-error";
import { type PoolWait, Session } from "./session";

/**
 * `db.rs` in `bindings/native` writes these.
 * @internal
 */
export interface Step {
  readonly kind: string;
  readonly text: string;
  readonly params: string[];
  readonly number: number;
}

const STATEMENTS = new Set(["query", "change", "begin", "commit", "rollback"]);

function readStep(reply: Reply): Step {
  return { kind: reply.text(), text: reply.text(), params: reply.list(() => reply.text()), number: reply.number() };
}

/** @internal */
export function describeDriver({ dialect, placeholders }: Pool, request = new Request()): Request {
  return request.text(dialect.toUpperCase()).text(placeholders);
}

/**
 * Tells a new transaction of the engine which tenant the ORM has selected, so that it replays no other tenant's result.
 * @internal
 */
export function noteSchema(transaction: number, { schema }: Pool): void {
  // A connection has that schema by default, so naming it selects no other tenant.
  if (schema !== undefined && schema !== "public") {
    invoke("setSchema", transaction, new Request().text(schema));
  }
}

function describeFailure(request: Request, error: unknown, { dialect }: Pool): Request {
  const { message } = Object(error) as Record<string, unknown>;
  const code = serverCode(error, dialect);
  request.text(dialect === "postgres" ? code : undefined);
  request.number(dialect === "mysql" ? Number(code ?? 0) : 0);
  return request.text(typeof message === "string" ? message : "the connection has ended");
}

/**
 * The engine's side of a transaction, and the connection that executes its statements.
 * @internal
 */
export class Transaction {
  readonly session: Session;
  readonly handle: number;
  /** What the driver has thrown. The engine refers to these by index. */
  readonly #errors: unknown[] = [];

  constructor(handle: number, session: Session) {
    this.handle = handle;
    this.session = session;
  }

  /** Borrows a connection for the engine's transaction. Frees that if there is none. */
  static async connect(pool: Pool, handle: number, wait?: PoolWait, signal?: AbortSignal): Promise<Transaction> {
    try {
      return new Transaction(handle, await Session.borrow(pool, wait, signal));
    } catch (error) {
      invoke("endTransaction", handle);
      throw error;
    }
  }

  /** Runs a phase, and returns its last step. If it throws, the transaction has been rolled back. */
  async run(phase: Request): Promise<Step> {
    let firstOfTry = this.#errors.length;
    let step: Step;
    try {
      step = readStep(invoke("startPhase", this.handle, phase));
      // Only a phase that starts with `begin` tries again. Another may begin later, to ask what has become of the work.
      const mayRetry = step.kind === "begin";
      while (step.kind === "wait" || STATEMENTS.has(step.kind)) {
        if (mayRetry && step.kind === "begin") {
          firstOfTry = this.#errors.length;
        }
        step = readStep(await this.#advance(step));
      }
    } catch (error) {
      // The driver's later errors come from the rollback.
      const cause = this.#errors[firstOfTry];
      throw cause === undefined ? error : Object.assign(error as Error, { cause });
    }
    if (step.kind === "raise") {
      throw this.#errors[step.number];
    }
    return step;
  }

  get hasSnapshot(): boolean {
    return invoke("hasSnapshot", this.handle).flag();
  }

  /** Tells the engine that the transaction has been idle for `maxIdle`. Returns the error that the work gets. */
  expire(): unknown {
    try {
      // This phase always fails.
      return invoke("startPhase", this.handle, new Request().text("idle"));
    } catch (error) {
      return error;
    }
  }

  /** Tells the engine, before `abort`, that the last statement of the work has failed with this error. */
  noteLastFailure(error: unknown): void {
    invoke("startPhase", this.handle, describeFailure(new Request().text("diagnose"), error, this.session.pool));
  }

  /** Frees the engine's side, and returns whether it has left the connection as it was. */
  free(): boolean {
    return invoke("endTransaction", this.handle).flag();
  }

  async #advance(step: Step): Promise<Reply> {
    return step.kind === "wait"
      ? await call("awaitPhase", this.handle)
      : invoke("resumePhase", this.handle, await this.#execute(step));
  }

  async #execute({ kind, text, params }: Step): Promise<Request> {
    try {
      const { rows, changed } = await this.session.execute(text, params, kind === "query");
      if (kind !== "query") {
        return new Request().text("changed").number(changed);
      }
      const answer = new Request().text("rows").number(rows.length);
      for (const row of rows) {
        answer.number(row.length);
        row.forEach((cell) => answer.text(cell));
      }
      return answer;
    } catch (error) {
      this.#errors.push(error);
      return describeFailure(new Request().text("failed"), error, this.session.pool);
    }
  }
}

/**
 * Runs the only phase of the engine's transaction on a connection of the pool.
 * @internal
 */
export async function runAlone(
  pool: Pool,
  handle: number,
  phase: string,
  wait?: PoolWait,
  signal?: AbortSignal,
): Promise<Step> {
  const transaction = await Transaction.connect(pool, handle, wait, signal);
  const { session } = transaction;
  try {
    return await unlessAborted(transaction.run(new Request().text(phase)), signal);
  } finally {
    // A phase that has not ended leaves its connection unclean.
    await session.end(transaction.free());
  }
}
