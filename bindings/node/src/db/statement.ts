// Tells what the application's own SQL does: whether it begins or ends a transaction, and whether it writes.

import type { Dialect } from "./pool";

/**
 * What a statement does to its transaction. A savepoint cannot stand in for `"other"`, such as a `BEGIN` with an isolation
 * level, or a `COMMIT` among several statements.
 * @internal
 */
export type Control = "begin" | "commit" | "rollback" | "other";

/** Comments, strings and quoted names. */
const NOT_CODE = {
  postgres: /--.*|\/\*[^]*?\*\/|\bE'(?:[^'\\]|\\[^]|'')*'|'[^']*'|"[^"]*"|(?<![\w$])(\$(?:[a-z_]\w*)?\$)[^]*?\1/gi,
  mysql: /(?:--(?=\s)|#).*|\/\*[^]*?\*\/|'[^'\\]*(?:\\[^][^'\\]*)*'|"[^"\\]*(?:\\[^][^"\\]*)*"|`[^`]*`/g,
};

const MAY_CONTROL = /\b(?:begin|start|commit|end|rollback|abort|prepare)\b/i;
const CONTROL = /^(?:begin|start transaction|commit|end|abort|prepare transaction|rollback(?!( \w+)? to\b))\b/;
const PLAIN_CONTROL = /^(begin|start|commit|end|rollback|abort)(?: work| transaction)?$/;
/** The body of a routine has semicolons, and its own `BEGIN` and `END`. */
const ROUTINE = /^(?:create\b.*\b(?:function|procedure|trigger|event)|begin not atomic)\b/;
const WRITE = /^(?:insert|update|delete|merge|replace|truncate|load|copy \S+ ?(?:\(.*\) ?)?from)\b/;
const WRITE_IN_WITH = /^with\b.*[()] ?(?:insert|update|delete|merge)\b/;

/** Returns the statements in lower case, with single spaces, and without comments and strings. */
function split(sql: string, dialect: Dialect): string[] {
  const code = sql.replace(NOT_CODE[dialect], (text) => (/^[-#/]/.test(text) ? " " : " ? "));
  const statements = code.toLowerCase().replace(/\s+/g, " ").split(";");
  return statements.map((statement) => statement.trim()).filter((statement) => statement !== "");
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
  if (!MAY_CONTROL.test(sql)) {
    return undefined;
  }
  const statements = split(sql, dialect);
  const routine = statements.findIndex((statement) => ROUTINE.test(statement));
  const plain = routine === -1 ? statements : statements.slice(0, routine);
  const control = plain.find((statement) => CONTROL.test(statement));
  if (control === undefined) {
    return undefined;
  }
  if (statements.length > 1) {
    return "other";
  }
  switch (PLAIN_CONTROL.exec(control)?.[1]) {
    case "begin":
    case "start":
      return "begin";
    case "commit":
    case "end":
      return "commit";
    case "rollback":
    case "abort":
      return "rollback";
    default:
      return "other";
  }
}

/**
 * Returns whether the SQL changes rows. It cannot tell what a function or procedure does.
 * @internal
 */
export function isWrite(sql: string, dialect: Dialect): boolean {
  return split(sql, dialect).some((statement) => WRITE.test(statement) || WRITE_IN_WITH.test(statement));
}
