// Asks the engine what the application's own SQL does: whether it begins or ends a transaction, and whether it writes.

import { Request } from "../message";
import { invoke, NO_HANDLE } from "../native";
import type { Dialect } from "./pool";

/**
 * What a statement does to its transaction. A savepoint cannot stand in for `"other"`, such as a `BEGIN` with an isolation
 * level, or a `COMMIT` among several statements.
 * @internal
 */
export type Control = "begin" | "commit" | "rollback" | "other";

function describe(sql: string, dialect: Dialect): Request {
  return new Request().text(dialect.toUpperCase()).text(sql);
}

/**
 * Returns the SQL in the first argument of a driver's `query`, `execute` or `prepare`.
 * @internal
 */
export function sqlOf(query: unknown): string {
  if (typeof query === "string") {
    return query;
  }
  const { text, sql } = Object(query) as Record<string, unknown>;
  if (typeof text === "string") {
    return text;
  }
  return typeof sql === "string" ? sql : "";
}

/** @internal */
export function controlOf(sql: string, dialect: Dialect): Control | undefined {
  const control = invoke("sqlEffects", NO_HANDLE, describe(sql, dialect)).text() as Control | "";
  return control === "" ? undefined : control;
}

/** @internal */
export interface Effects {
  /** Whether the SQL changes rows. The engine cannot tell what a function or procedure does. */
  readonly writes: boolean;
  /** A table that the statement writes, and that the work has read on another connection. */
  readonly tableReadElsewhere: string | undefined;
}

/**
 * Shows a statement to the engine's transaction of some work. `isOwn` is whether it runs on the connection of that.
 * @internal
 */
export function showStatement(transaction: number, sql: string, dialect: Dialect, isOwn: boolean): Effects {
  const reply = invoke("sqlEffects", transaction, describe(sql, dialect).flag(isOwn));
  // The statement's control of the transaction comes first.
  reply.text();
  return { writes: reply.flag(), tableReadElsewhere: reply.text() || undefined };
}
