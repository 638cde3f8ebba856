// Asks the engine what the application's own SQL does: whether it begins or ends a transaction, and whether it writes.

import { Request } from "../message";
import { refuse } from "../mistakes";
import { invoke, NO_HANDLE } from "../native";
import type { Dialect } from "./pool";

/**
 * What a statement does to its transaction. A savepoint cannot stand in for `"other"`, such as a `BEGIN` with an isolation
 * level, or a `COMMIT` among several statements.
 * @internal
 */
export type Control = "begin" | "commit" | "rollback" | "other";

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
export interface Effects {
  readonly control: Control | undefined;
  /** Whether the SQL changes rows. The engine cannot tell what a function or procedure does. */
  readonly writes: boolean;
  /** Whether the database commits before it runs the SQL, as MySQL does for DDL. */
  readonly commitsImplicitly: boolean;
}

/** @internal */
export function effectsOf(sql: string, dialect: Dialect): Effects {
  const reply = invoke("sqlEffects", NO_HANDLE, new Request().text(dialect.toUpperCase()).text(sql));
  const control = reply.text() as Control | "";
  const writes = reply.flag();
  // Only a request with a transaction gets the name of a table here.
  reply.text();
  return { control: control === "" ? undefined : control, writes, commitsImplicitly: reply.flag() };
}

/**
 * Returns what a statement of the work does to its transaction. Throws if the database would commit at it.
 * @internal
 */
export function checkStatement(sql: string, dialect: Dialect): Control | undefined {
  const { control, commitsImplicitly } = effectsOf(sql, dialect);
  if (commitsImplicitly && control === undefined) {
    const advice = "send it before or after the work, and write DELETE instead of TRUNCATE";
    refuse({ mistake: "committing-statement", details: { advice } });
  }
  return control;
}
