// Finds the server's own code in the error of a driver, which an ORM may have wrapped.

import type { Dialect } from "./pool";

/** Causes may form a cycle. */
const MAX_DEPTH = 8;
/** MySQL's deadlock and MariaDB's serialization failure. */
const ROLLING_BACK = new Set<unknown>(["1213", "1020"]);

const fieldsOf = (value: unknown): Record<string, unknown> => Object(value) as Record<string, unknown>;

function ownCode(error: unknown, dialect: Dialect): unknown {
  const { code, errno, originalCode, clientVersion, meta } = fieldsOf(error);
  if (clientVersion !== undefined) {
    // Prisma's own codes, such as P2010, look like an SQLSTATE.
    return fieldsOf(meta).code;
  }
  // An error of the socket has a `code` and an `errno` too.
  if (typeof errno === "number" && errno < 0) {
    return undefined;
  }
  return originalCode ?? (dialect === "postgres" ? code : errno);
}

/**
 * Returns PostgreSQL's SQLSTATE or MySQL's error number, if the error comes from the server.
 * @internal
 */
export function serverCode(error: unknown, dialect: Dialect): string | undefined {
  const form = dialect === "postgres" ? /^[\dA-Z]{5}$/ : /^\d{1,5}$/;
  let current = error;
  for (let depth = 0; depth < MAX_DEPTH && current !== undefined; depth++) {
    const code = String(ownCode(current, dialect));
    if (form.test(code)) {
      return code;
    }
    const { driverError, meta, cause } = fieldsOf(current);
    current = driverError ?? fieldsOf(meta).driverAdapterError ?? cause;
  }
  return undefined;
}

/**
 * Returns whether the server has ended the transaction, so that each further statement would commit by itself.
 * @internal
 */
export function hasRolledBack(error: unknown, dialect: Dialect): boolean {
  return dialect === "mysql" && ROLLING_BACK.has(serverCode(error, dialect));
}
