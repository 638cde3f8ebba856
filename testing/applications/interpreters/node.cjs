// Runs programs on pools of `pg` or `mysql2`. README.md describes the protocol.

"use strict";

const { createRequire } = require("node:module");
const { resolve } = require("node:path");
const { createInterface } = require("node:readline");
const { setImmediate, setTimeout } = require("node:timers/promises");

// The drivers are among the package's development dependencies.
const fromPackage = createRequire(resolve(process.argv[2], "package.json"));
const { connect, setLogger } = fromPackage(".");
const mysql = fromPackage("mysql2/promise");
const pg = fromPackage("pg");

const POOL_SIZE = 3;
const TTL = "2m";
const WAIT = "5m";

const log = [];
setLogger({ warn: (line) => log.push(`WARN ${line}`), error: (line) => log.push(`ERROR ${line}`) });

const pools = new Map();
let client;

function newPool({ dialect, host, port, user, password, database }, isolation, tenant) {
  const login = { host, port, user, password, database };
  if (dialect === "postgres") {
    const options = `-c search_path=${tenant} -c default_transaction_isolation=${isolation.replace(" ", "\\ ")}`;
    return new pg.Pool({ ...login, options, max: POOL_SIZE });
  }
  const pool = mysql.createPool({ ...login, connectionLimit: POOL_SIZE });
  pool.on("connection", (connection) => connection.query(`SET SESSION TRANSACTION ISOLATION LEVEL ${isolation}`));
  return pool;
}

function poolOf({ database, isolation }, tenant) {
  const name = `${database.name} ${isolation} ${tenant}`;
  if (!pools.has(name)) {
    pools.set(name, newPool(database, isolation, tenant));
  }
  return pools.get(name);
}

class PlannedFailure extends Error {}

/** Each kind of step is the method of that name. `tx` is the work's connection, if there is one. */
class Caller {
  response = null;

  constructor(request) {
    this.request = request;
    this.pool = poolOf(request, "public");
  }

  async run(body, tx) {
    let value = null;
    for (const step of body) {
      value = (await this[step.do](step, tx)) ?? value;
    }
    return value;
  }

  async sql(tx, text, values) {
    const connection = tx ?? this.pool;
    if (this.request.database.dialect === "postgres") {
      return (await connection.query(text, values)).rows;
    }
    const [rows] = await connection.query(text.replaceAll(/\$\d/g, "?"), values);
    return rows;
  }

  async respond({ body }, tx) {
    this.response = await this.run(body, tx);
  }

  call({ name, body }, outer) {
    const call = client.idempotent(name, { db: outer ?? this.pool, ttl: TTL, wait: WAIT });
    return call.run((_, tx) => this.run(body, tx));
  }

  async job({ name, body }, outer) {
    const job = client.job(name, { key: "k", db: outer ?? this.pool, ttl: TTL });
    return (await job.run((_, tx) => this.run(body, tx))).value;
  }

  lock({ name, db, body }, outer) {
    const lock = client.lock(name, db ? { db: this.pool, ttl: TTL } : { ttl: TTL });
    return lock.run({ wait: WAIT }, (_, tx) => this.run(body, db ? tx : outer));
  }

  async book({ payment, receipt }, tx) {
    await this.sql(tx, "INSERT INTO bookings VALUES ($1, $2)", [receipt, payment]);
    return receipt;
  }

  async debit({ account }, tx) {
    const [{ balance }] = await this.sql(tx, "SELECT balance FROM accounts WHERE name = $1", [account]);
    await setTimeout(1);
    await this.sql(tx, "UPDATE accounts SET balance = $1 WHERE name = $2", [balance - 1, account]);
  }

  async read(_, tx) {
    await this.sql(tx, "SELECT count(*) FROM settings");
  }

  async note({ name }, tx) {
    await this.sql(tx, "INSERT INTO notes VALUES ($1)", [name]);
  }

  note_elsewhere(step) {
    return this.note(step, undefined);
  }

  tenant({ name }) {
    this.pool = poolOf(this.request, name);
  }

  /** As an ORM's `transaction()` on `tx` does it. */
  async savepoint({ body }, tx) {
    await this.sql(tx, "BEGIN");
    try {
      const value = await this.run(body, tx);
      await this.sql(tx, "COMMIT");
      return value;
    } catch (error) {
      await this.sql(tx, "ROLLBACK");
      if (error instanceof PlannedFailure) {
        return null;
      }
      throw error;
    }
  }

  async swallow_error(_, tx) {
    await this.sql(tx, "SELECT * FROM missing").catch(() => undefined);
  }

  async commit(_, tx) {
    await this.sql(tx, "COMMIT");
  }

  fail() {
    throw new PlannedFailure("planned failure");
  }
}

function describe(error) {
  return error ? `${error.name} ${error.code ?? ""}: ${error.message} ${describe(error.cause)}` : "";
}

async function serve(request, steps) {
  const caller = new Caller(request);
  try {
    await caller.run(steps, undefined);
    return { response: caller.response };
  } catch (error) {
    return { error: describe(error) };
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    client ??= connect(request.store);
    const callers = await Promise.all(request.callers.map((steps) => serve(request, steps)));
    // The engine's log lines arrive as events.
    await setImmediate();
    console.log(JSON.stringify({ callers, log: log.splice(0) }));
  }
}

main();
