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

function effectsOf(sql: string, dialect: Dialect): { control: Control | undefined; writes: boolean } {
  const reply = invoke("sqlEffects", NO_HANDLE, new Request().text(dialect.toUpperCase()).text(sql));
  const control = reply.text() as Control | "";
  return { control: control === "" ? undefined : control, writes: reply.flag() };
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
  return effectsOf(sql, dialect).control;
}

/**
 * Returns whether the SQL changes rows. It cannot tell what a function or procedure does.
 * @internal
 */
export function isWrite(sql: string, dialect: Dialect): boolean {
  return effectsOf(sql, dialect).writes;
}
