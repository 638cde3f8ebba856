// Runs an Express route once for each `Idempotency-Key`. Copy this file into your project.

import { createHash } from "node:crypto";

import express from "express";
import { BusyError, connect, FingerprintMismatchError, LeaseLostError, StoreError } from "leasehold";

// Visible ASCII, perhaps in quotes. Commas are refused, because they join repeated headers.
const KEY = /^("?)([!#-+\--~]{1,255})\1$/;
const MAX_STORED = 64_000; // Leasehold stores up to 64 KiB of JSON

const client = connect();

class Rollback extends Error {
  constructor(reply) {
    super("the route has refused the request");
    this.reply = reply;
  }
}

/** Give this to each body parser, as in `express.json({ verify: keepBody })`. */
export function keepBody(request, response, bytes) {
  request.rawBody = bytes;
}

/**
 * Put this after the middleware that sets `request.user`. `work(request, tx, key)` gets a key for other systems, and
 * returns a Fetch API `Response`. Without Express's `response`, it cannot send anything before the commit.
 */
export function idempotent(route, db, work) {
  async function answer(request) {
    if (request.user?.id === undefined) {
      return refuse(401, "Authenticate first.");
    }
    const header = KEY.exec(request.get("Idempotency-Key") ?? "");
    if (!header) {
      return refuse(400, "Send one Idempotency-Key of 1 to 255 characters, such as a UUID.");
    }
    if (request.body !== undefined && request.rawBody === undefined) {
      throw new Error("give the body parser the option { verify: keepBody }");
    }
    const key = digest(String(request.user.id), route, header[2]);
    const fingerprint = digest(request.method, request.originalUrl, request.rawBody?.toString("base64") ?? "");
    const call = client.idempotent(`http:${key}`, { fingerprint, wait: 0, db });
    try {
      const { status, headers, body } = await call.run(async (lease, tx) => toStored(await work(request, tx, key)));
      return { status, headers, body: Buffer.from(body, "base64") };
    } catch (error) {
      if (error instanceof Rollback) {
        return error.reply;
      } else if (error instanceof FingerprintMismatchError) {
        return refuse(422, "This Idempotency-Key was used for another request.");
      } else if (error instanceof BusyError) {
        return refuse(409, "A request with this Idempotency-Key is in progress.");
      } else if (isOutage(error)) {
        console.error(error);
        return refuse(503, "Try again with the same Idempotency-Key.");
      }
      throw error;
    }
  }

  async function send(request, response) {
    const { status, headers, body } = await answer(request);
    response.status(status).setHeaders(new Headers(headers)).end(body);
  }

  return [express.raw({ type: () => true, verify: keepBody }), send];
}

/** Runs before the commit, so an exception here rolls the work back. */
async function toStored(response) {
  const { status } = response;
  const body = Buffer.from(await response.arrayBuffer());
  if (status >= 400) {
    throw new Rollback({ status, headers: response.headers, body });
  }
  const headers = [...response.headers].filter(([name]) => name === "content-type" || name === "location");
  const stored = { status, headers, body: body.toString("base64") };
  if (Buffer.byteLength(JSON.stringify(stored)) > MAX_STORED) {
    throw new Error("the response is too large to store");
  }
  return stored;
}

/** Errors of `pg` arrive unchanged. Those of a connection have a socket's code, an SQLSTATE, or only a message. */
function isOutage(error) {
  return (
    error instanceof StoreError ||
    error instanceof LeaseLostError ||
    /^(ECONN|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN|EPIPE|ETIMEDOUT|08|53|57P)/.test(error?.code) ||
    /^Connection terminated|is not queryable$|when trying to connect$/.test(error?.message) ||
    /the pool had no free connection/.test(error?.message) // Leasehold's ConfigError for a pool that stays full
  );
}

function digest(...parts) {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}

function refuse(status, detail) {
  const retry = status === 409 || status === 503 ? { "Retry-After": "1" } : {};
  return { status, headers: { "Content-Type": "application/json", ...retry }, body: JSON.stringify({ detail }) };
}
