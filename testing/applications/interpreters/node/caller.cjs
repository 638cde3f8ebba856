// One request of an application, with the steps that all languages have.

"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { setTimeout } = require("node:timers/promises");

const { libraryOf } = require("./libraries.cjs");
const { FRAMEWORK } = require("./modules.cjs");
const { TRANSACTIONS } = require("./transactions.cjs");
const { FAILURES, PlannedFailure, describeError, describeValue } = require("./values.cjs");

const TTL = "2m";
const WAIT = "5m";
const POLL_MILLIS = 5;

/** The ambient transaction, as `@nestjs-cls/transactional` and `typeorm-transactional` keep it. */
const ambient = new AsyncLocalStorage();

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
  /** The option of the outermost work with `db`. */
  maxIdle = undefined;
  #schema = undefined;
  #failure = undefined;

  constructor(request, { client, prober }, library) {
    this.request = request;
    this.options = request.options;
    this.client = client;
    this.prober = prober;
    this.scope = client.scope();
    this.library = library;
  }

  async run(body, tx) {
    let value = null;
    for (const step of body) {
      value = (await this[step.do](step, tx)) ?? value;
    }
    return value;
  }

  /** Returns what the application sends its queries to. */
  connection(tx) {
    const isAmbient = tx !== undefined && this.options.ambient !== undefined;
    return (isAmbient ? ambient.getStore() : tx) ?? this.library.orm;
  }

  /** The generator's names need no escaping. */
  sql(tx, text) {
    return this.library.sql(this.connection(tx), text);
  }

  /** Runs `work` in the application's own transaction. */
  #transaction(work) {
    const level = this.options.isolation === "of the transaction" ? this.request.isolation : undefined;
    const prepared = async (tx) => {
      if (this.options.tenant === "adapter sets schema") {
        await this.library.sql(tx, `SET LOCAL search_path = ${this.#schema}`);
      }
      return await this.#withAmbient(tx, work);
    };
    return TRANSACTIONS[FRAMEWORK](this.library.orm, prepared, level);
  }

  #withAmbient(tx, work) {
    return this.options.ambient ? ambient.run(tx, work, tx) : work(tx);
  }

  #nest(outer, work) {
    const { nest, plainNest = nest } = this.library;
    return (this.request.plain ? plainNest : nest)(outer, (tx) => this.#withAmbient(tx, work));
  }

  /** Returns the options of a call, job or lock with `db`. */
  #withDb(outer) {
    if (outer !== undefined) {
      return { db: outer, ttl: TTL };
    }
    const { ambient, isolation, tenant } = this.options;
    const hasOwnTransaction = ambient || isolation || tenant === "adapter sets schema";
    const usual = this.library.db();
    const db = hasOwnTransaction ? { ...usual, transaction: (work) => this.#transaction(work) } : usual;
    return { db, ttl: TTL, maxIdle: this.maxIdle };
  }

  async #work(body, tx) {
    if (this.options.tenant === "work sets schema") {
      await this.sql(tx, `SET LOCAL search_path = ${this.#schema}`);
    }
    return await this.run(body, tx);
  }

  /** The twin of work with `db`. */
  #plain(body, outer) {
    const work = (tx) => this.#work(body, tx);
    return outer === undefined ? this.#transaction(work) : this.#nest(outer, work);
  }

  async respond({ body }, tx) {
    const value = await this.run(body, tx);
    this.response = value === null ? null : describeValue(value);
  }

  call({ name, body }, outer) {
    if (this.request.plain) {
      return this.#plain(body, outer);
    }
    return this.client.idempotent(name, { ...this.#withDb(outer), wait: WAIT }).run((_, tx) => this.#work(body, tx));
  }

  async job({ name, period, body }, outer) {
    if (this.request.plain) {
      return await this.#plain(body, outer);
    }
    const job = this.client.job(name, { ...this.#withDb(outer), ...(period ? { period } : { key: "k" }) });
    return (await job.run((_, tx) => this.#work(body, tx))).value;
  }

  plain_call(step, outer) {
    return this.#withoutDb(step, outer, (options) => this.client.idempotent(step.name, options));
  }

  plain_job(step, outer) {
    return this.#withoutDb(step, outer, (options) => this.client.job(step.name, { ...options, key: "k" }));
  }

  async #withoutDb({ unrelated, body }, outer, guardOf) {
    const work = async () => {
      await this.run(body, outer);
    };
    await (this.request.plain ? work() : guardOf({ ttl: TTL, wait: WAIT, ...(unrelated && { db: false }) }).run(work));
  }

  lock({ name, db, body }, outer) {
    if (this.request.plain) {
      return db ? this.#plain(body, outer) : this.run(body, outer);
    }
    if (!db) {
      return this.client.lock(name, { ttl: TTL }).run({ wait: WAIT }, () => this.run(body, outer));
    }
    const isInferred = outer !== undefined && this.options["inner lock"] === "inferred";
    const options = isInferred ? { db: this.library.db(), ttl: TTL } : this.#withDb(outer);
    return this.client.lock(name, options).run({ wait: WAIT }, (_, tx) => this.#work(body, tx));
  }

  async book({ payment, receipt }, tx) {
    this.booked = await this.library.book(this.connection(tx), { receipt, payment });
    return receipt;
  }

  async debit({ account }, tx) {
    const rowLock = this.options["row lock"] ?? "";
    const [{ balance }] = await this.sql(tx, `SELECT balance FROM accounts WHERE name = '${account}' ${rowLock}`);
    await setTimeout(1);
    await this.sql(tx, `UPDATE accounts SET balance = ${balance - 1} WHERE name = '${account}'`);
  }

  async read(_, tx) {
    await this.sql(tx, "SELECT count(*) FROM settings");
  }

  async note({ name }, tx) {
    await this.sql(tx, `INSERT INTO notes VALUES ('${name}')`);
  }

  async note_elsewhere({ name }) {
    // Only the frameworks in which Leasehold sees this write get so few callers that their own pool is enough.
    const library = FRAMEWORK === "sequelize" ? await libraryOf(this.request, "public", "elsewhere") : this.library;
    await library.sql(library.orm, `INSERT INTO notes VALUES ('${name}')`);
  }

  async tenant({ name }) {
    if (this.options.tenant === undefined) {
      this.library = await libraryOf(this.request, name);
    } else {
      this.#schema = name;
    }
  }

  async savepoint({ body }, tx) {
    try {
      return await this.#nest(tx, (inner) => this.run(body, inner));
    } catch (error) {
      if (error === this.#failure) {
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
    this.#failure = FAILURES[this.options.exception]?.() ?? new PlannedFailure();
    throw this.#failure;
  }

  async take(step, outer) {
    const { form, body } = step;
    const ttl = `${step.ttl}ms`;
    const wait = step.wait === null ? undefined : `${step.wait}ms`;
    const db = { db: outer ?? this.library.db(), pool: this.library.db(), unrelated: false }[form];
    const options = db === undefined ? { ttl } : { ttl, db };
    const lock = lockOf(step.reentrant ? this.scope : this.client, step, options);
    if (form !== "acquire") {
      return await lock.run({ wait }, (_, tx) => this.run(body, db ? tx : outer));
    }
    const lease = await lock.acquire({ wait });
    try {
      return await this.run(body, outer);
    } finally {
      await lease.release();
    }
  }

  in_scope({ body }, tx) {
    return this.scope.run(() => this.run(body, tx));
  }

  async catch({ body }, tx) {
    await this.run(body, tx).catch((error) => this.events.push(`error ${describeError(error)}`));
  }

  async elsewhere({ body }) {
    const other = new Caller(this.request, this, await libraryOf(this.request, "public", "elsewhere"));
    await Object.assign(other, { events: this.events, scope: this.scope }).run(body, undefined);
  }

  async together({ branches }, tx) {
    await Promise.all(branches.map((body) => this.run(body, tx)));
  }

  async probe({ name }) {
    const lease = await this.prober.lock(name, { db: false }).tryAcquire();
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

module.exports = { Caller };
