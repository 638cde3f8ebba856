// This folder is the reader's application, which the samples of the guide to ORMs import.

import { connect } from "leasehold";

export const client = connect("memory:", { strict: true });

/** Returns the connection's settings, which each test sets before it imports its ORM's module. */
export function settings(): { login: { connectionString: string }; schema: string } {
  return Reflect.get(globalThis, "databaseSettings");
}
