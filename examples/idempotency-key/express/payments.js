// An Express application that books payments and refunds, and answers with its gateway's reply.

import express from "express";
import pg from "pg";

import { idempotent, keepBody } from "./idempotent.js";

const { DATABASE_URL, GATEWAY_URL, PORT } = process.env;
const ACCOUNTS = new Map([
  ["Bearer ada", 1],
  ["Bearer bob", 2],
]);

const pool = new pg.Pool({ connectionString: DATABASE_URL });
pool.on("error", (error) => console.warn(error)); // otherwise, losing an idle connection ends the process

/** Stands in for your authentication. */
function authenticate(request, response, next) {
  const id = ACCOUNTS.get(request.get("Authorization"));
  if (id === undefined) {
    response.sendStatus(401);
    return;
  }
  request.user = { id };
  next();
}

async function book(kind, request, tx, key) {
  const insert = "INSERT INTO booking (account, kind, order_id) VALUES ($1, $2, $3) RETURNING id";
  const { rows } = await tx.query(insert, [request.user.id, kind, request.params.order]);
  // A rollback cannot undo the charge, so the gateway must recognize a retry by its key.
  const reply = await fetch(`${GATEWAY_URL}/${kind}`, {
    method: "POST",
    headers: { "Idempotency-Key": key },
    body: request.rawBody,
    redirect: "manual",
    signal: AbortSignal.timeout(30_000),
  });
  const headers = { "Content-Type": "application/octet-stream", Location: `/bookings/${rows[0].id}` };
  return new Response(reply.body, { status: reply.status, headers });
}

const pay = idempotent("payments", pool, (request, tx, key) => book("payment", request, tx, key));
const refund = idempotent("refunds", pool, (request, tx, key) => book("refund", request, tx, key));

const app = express();
app.use(authenticate, express.json({ verify: keepBody }));
app.route("/orders/:order/payments").post(pay).put(pay);
app.post("/orders/:order/refunds", refund);
app.listen(Number(PORT), "127.0.0.1");
