// Makes what a work returns or throws, and describes that as its caller sees it.

"use strict";

class Receipt {
  constructor(id) {
    this.id = id;
  }
}

/** A response shows only some of its fields, as with `@Exclude()` of class-transformer. */
class User {
  static hidden = ["passwordHash"];

  constructor(id) {
    this.id = id;
    this.passwordHash = "opal";
  }
}

class Money {
  cents = 5;

  toJSON() {
    return (this.cents / 100).toFixed(2);
  }
}

class PlannedFailure extends Error {
  name = "PlannedFailure";

  constructor() {
    super("planned failure");
  }
}

/** By the value of the axis "result". */
const RESULTS = {
  object: (id) => ({ id, cents: 5, paid: true, note: null, lines: [{ text: "a 'b' \\ \"c\" \u0000 é 🙂" }] }),
  array: (id) => [id, 0.1, -1e21],
  "absent field": (id) => ({ id, note: undefined }),
  Date: (id) => ({ id, at: new Date(0) }),
  bigint: (id) => ({ id, cents: 5n }),
  instance: (id) => new Receipt(id),
  Map: (id) => ({ id, lines: new Map([["a", 5]]) }),
  Set: (id) => ({ id, roles: new Set(["admin"]) }),
  "instance that hides a field": (id) => ({ user: new User(id) }),
  toJSON: (id) => ({ id, total: new Money() }),
  Buffer: (id) => ({ id, signature: Buffer.from("a") }),
  "large text": (id) => ({ id, document: "a".repeat(70_000) }),
};

/** By the value of the axis "exception". */
const FAILURES = {
  string: () => "planned failure",
  "plain object": () => ({ status: 402, message: "planned failure" }),
  frozen: () => Object.freeze(new PlannedFailure()),
  // Leasehold must not take these for its own cancellation, or for an error of the database.
  AbortError: () => new DOMException("planned failure", "AbortError"),
  "with a code": () => Object.assign(new PlannedFailure(), { code: "ECONNRESET" }),
};

function describeValue(value) {
  if (typeof value === "string") {
    return value.length > 1000 ? `${value.length} characters` : value;
  }
  if (typeof value !== "object" || value === null) {
    return `${typeof value}(${value})`;
  }
  if (value instanceof Date) {
    return `Date(${value.toISOString()})`;
  }
  const entries = value instanceof Map || value instanceof Set ? [...value.entries()] : Object.entries(value);
  const shown = entries.filter(([name]) => !value.constructor?.hidden?.includes(name));
  const fields = shown.map(([name, field]) => `${name}=${describeValue(field)}`);
  return `${value.constructor?.name}(${fields.join(", ")})`;
}

function describeError(error) {
  if (error === undefined || error === null) {
    return "";
  }
  const cause = describeError(error.cause);
  return `${error.constructor?.name} ${error.code ?? ""}: ${error.message ?? error} ${cause}`;
}

module.exports = { FAILURES, PlannedFailure, RESULTS, describeError, describeValue };
