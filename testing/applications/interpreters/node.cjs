// Runs programs on pools of `pg` or `mysql2`, or on an ORM. README.md describes the protocol.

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

const FRAMEWORK = process.argv[3];
const POOL_SIZE = 3;
const TTL = "2m";
const WAIT = "5m";
const POLL_MILLIS = 5;

const log = [];
setLogger({ warn: (line) => log.push(`WARN ${line}`), error: (line) => log.push(`ERROR ${line}`) });

const libraries = new Map();
let client;
/** A second client, which stands for another process. */
let prober;

/** Returns what `ORMS` in the package's tests takes. */
function settingsOf({ dialect, host, port, user, password, database }, isolation, tenant) {
  const login = { host, port, user, password, database };
  if (dialect === "postgres") {
    const options = `-c search_path=${tenant} -c default_transaction_isolation=${isolation.replace(" ", "\\ ")}`;
    return { dialect, login: { ...login, options }, size: POOL_SIZE, schema: tenant };
  }
  const setUp = `SET SESSION TRANSACTION ISOLATION LEVEL ${isolation}`;
  return { dialect, login: { ...login, allowPublicKeyRetrieval: true }, size: POOL_SIZE, setUp };
}

/** Gives a driver's pool the interface of those ORMs. */
function openDriver({ dialect, login, size, setUp }) {
  const isPostgres = dialect === "postgres";
  const pool = isPostgres ? new pg.Pool({ ...login, max: size }) : mysql.createPool({ ...login, connectionLimit: size });
  pool.on("connection", (connection) => connection.query(setUp));
  return {
    orm: pool,
    db: () => pool,
    book: (tx, { receipt, payment }) =>
      tx.query(`INSERT INTO bookings VALUES (${isPostgres ? "$1, $2" : "?, ?"})`, [receipt, payment]),
    async sql(tx, text) {
      const result = await tx.query(text);
      return isPostgres ? result.rows : result[0];
    },
    /** As an ORM's `transaction()` on `tx` does it. */
    async nest(tx, work) {
      await tx.query("BEGIN");
      try {
        const value = await work(tx);
        await tx.query("COMMIT");
        return value;
      } catch (error) {
        await tx.query("ROLLBACK");
        throw error;
      }
    },
  };
}

async function openLibrary(settings) {
  if (FRAMEWORK === "pg" || FRAMEWORK === "mysql2") {
    return openDriver(settings);
  }
  const { ORMS } = await import(resolve(process.argv[2], "test/orms.mjs"));
  return ORMS[FRAMEWORK](settings);
}

function libraryOf({ database, isolation }, tenant, pool = "usual") {
  const name = `${database.name} ${isolation} ${tenant} ${pool}`;
  if (!libraries.has(name)) {
    libraries.set(name, openLibrary(settingsOf(database, isolation, tenant)));
  }
  return libraries.get(name);
}

class PlannedFailure extends Error {}

/** Returns the lock of a `take`. `locks` is a client or a scope. */
function lockOf(locks, { names, kind }, options) {
  switch (kind) {
    case "read":
    case "write":
      return locks.readWriteLock(names[0], options)[kind];
    case "semaphore":
      return locks.semaphore(names[0], 1, options);
    default:
      return locks.lock(kind === "all" ? names : names[0], options);
  }
}

/** Each kind of step is the method of that name. `tx` is the work's connection, if there is one. */
class Caller {
  response = null;
  events = [];
  scope = client.scope();

  constructor(request, library) {
    this.request = request;
    this.library = library;
  }

  async run(body, tx) {
    let value = null;
    for (const step of body) {
      value = (await this[step.do](step, tx)) ?? value;
    }
    return value;
  }

  /** The generator's names need no escaping. */
  sql(tx, text) {
    return this.library.sql(tx ?? this.library.orm, text);
  }

  async respond({ body }, tx) {
    this.response = await this.run(body, tx);
  }

  call({ name, body }, outer) {
    const call = client.idempotent(name, { db: outer ?? this.library.db(), ttl: TTL, wait: WAIT });
    return call.run((_, tx) => this.run(body, tx));
  }

  async job({ name, body }, outer) {
    const job = client.job(name, { key: "k", db: outer ?? this.library.db(), ttl: TTL });
    return (await job.run((_, tx) => this.run(body, tx))).value;
  }

  lock({ name, db, body }, outer) {
    const lock = client.lock(name, db ? { db: this.library.db(), ttl: TTL } : { ttl: TTL });
    return lock.run({ wait: WAIT }, (_, tx) => this.run(body, db ? tx : outer));
  }

  async book({ payment, receipt }, tx) {
    await this.library.book(tx, { receipt, payment });
    return receipt;
  }

  async debit({ account }, tx) {
    const [{ balance }] = await this.sql(tx, `SELECT balance FROM accounts WHERE name = '${account}'`);
    await setTimeout(1);
    await this.sql(tx, `UPDATE accounts SET balance = ${balance - 1} WHERE name = '${account}'`);
  }

  async read(_, tx) {
    await this.sql(tx, "SELECT count(*) FROM settings");
  }

  async note({ name }, tx) {
    await this.sql(tx, `INSERT INTO notes VALUES ('${name}')`);
  }

  note_elsewhere(step) {
    return this.note(step, undefined);
  }

  async tenant({ name }) {
    this.library = await libraryOf(this.request, name);
  }

  async savepoint({ body }, tx) {
    try {
      return await this.library.nest(tx, (inner) => this.run(body, inner));
    } catch (error) {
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

  async take(step, outer) {
    const { form, body } = step;
    const ttl = `${step.ttl}ms`;
    const wait = step.wait === null ? undefined : `${step.wait}ms`;
    const options = form === "db" ? { ttl, db: this.library.db() } : { ttl };
    const lock = lockOf(step.reentrant ? this.scope : client, step, options);
    if (form !== "acquire") {
      return await lock.run({ wait }, (_, tx) => this.run(body, form === "db" ? tx : outer));
    }
    const lease = await lock.acquire({ wait });
    try {
      return await this.run(body, outer);
    } finally {
      await lease.release();
    }
  }

  async catch({ body }, tx) {
    await this.run(body, tx).catch((error) => this.events.push(`error ${describe(error)}`));
  }

  async elsewhere({ body }) {
    const other = new Caller(this.request, await libraryOf(this.request, "public", "elsewhere"));
    await Object.assign(other, { events: this.events, scope: this.scope }).run(body, undefined);
  }

  async together({ branches }, tx) {
    await Promise.all(branches.map((body) => this.run(body, tx)));
  }

  async probe({ name }) {
    const lease = await prober.lock(name).tryAcquire();
    this.events.push(lease ? "free" : "held");
    await lease?.release();
  }

  mark({ name }) {
    this.events.push(name);
  }

  async wait_for({ name }) {
    while (!this.events.includes(name)) {
      await setTimeout(POLL_MILLIS);
    }
  }

  async sleep({ millis }) {
    await setTimeout(millis);
  }
}

function describe(error) {
  return error ? `${error.name} ${error.code ?? ""}: ${error.message} ${describe(error.cause)}` : "";
}

async function serve(request, steps) {
  const caller = new Caller(request, await libraryOf(request, "public"));
  try {
    await caller.run(steps, undefined);
    return { response: caller.response, events: caller.events };
  } catch (error) {
    return { error: describe(error), events: caller.events };
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    client ??= connect(request.store);
    prober ??= connect(request.store);
    const callers = await Promise.all(request.callers.map((steps) => serve(request, steps)));
    // The engine's log lines arrive as events.
    await setImmediate();
    console.log(JSON.stringify({ callers, log: log.splice(0) }));
  }
}

main();
