// The steps of the habits in axes/node.py and axes/common.py, which describe each.

"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");
const { setImmediate } = require("node:timers/promises");

const { Caller } = require("./caller.cjs");
const { libraryOf } = require("./libraries.cjs");
const { FRAMEWORK, fromPackage } = require("./modules.cjs");
const { PRISMA_LIMITS } = require("./transactions.cjs");
const { RESULTS, describeError } = require("./values.cjs");

const pLimit = fromPackage("p-limit");

/** The caller whose request is being served, as a logger or `nestjs-cls` knows it. */
const requests = new AsyncLocalStorage();

const SETTINGS = {
  postgres: "SELECT current_setting('idle_in_transaction_session_timeout') AS a, current_setting('lock_timeout') AS b",
  mysql: "SELECT @@session.wait_timeout AS a, @@session.innodb_lock_wait_timeout AS b",
};

class HabitCaller extends Caller {
  /** The promises that the work has not awaited. */
  #unawaited = [];
  #limit = pLimit(1);
  #startNeighbour;
  #neighbour;
  #versioned;

  async serve(steps) {
    try {
      await requests.run(this, () => this.run(steps, undefined));
    } finally {
      await Promise.all(this.#unawaited);
    }
  }

  give({ form, receipt }) {
    return form === "inserted row" ? { receipt, row: this.booked } : RESULTS[form](receipt);
  }

  async look_up({ account }) {
    await this.sql(undefined, `SELECT balance FROM accounts WHERE name = '${account}'`);
  }

  read_elsewhere(step) {
    return this.read(step, undefined);
  }

  async short_idle({ millis, body }, tx) {
    this.maxIdle = `${millis}ms`;
    await this.run(body, tx);
  }

  check_context() {
    if (requests.getStore() !== this) {
      throw new Error("the code runs in the context of another request");
    }
  }

  async show_isolation(_, tx) {
    const [{ level }] = await this.sql(tx, "SELECT current_setting('transaction_isolation') AS level");
    this.events.push(level);
  }

  async show_settings() {
    const [{ a, b }] = await this.sql(undefined, SETTINGS[this.request.database.dialect]);
    this.events.push(`settings ${a} ${b}`);
  }

  unawaited({ branches }, tx) {
    for (const body of branches) {
      this.#unawaited.push(this.run(body, tx).catch((error) => this.events.push(`error ${describeError(error)}`)));
    }
  }

  async batch({ names }, tx) {
    const connection = this.connection(tx);
    const inserts = names.map((name) => connection.$executeRawUnsafe(`INSERT INTO notes VALUES ('${name}')`));
    await connection.$transaction(inserts, PRISMA_LIMITS);
  }

  async roll_back(_, tx) {
    await (FRAMEWORK === "knex" ? tx.rollback(new Error("no funds")) : tx.rollback());
  }

  after_commit_hook(_, tx) {
    const record = () => this.events.push("committed");
    if (FRAMEWORK === "knex") {
      this.#unawaited.push(tx.executionPromise.then(record, () => this.events.push("rolled back")));
    } else {
      tx.afterCommit(record);
    }
  }

  async break_at_commit(_, tx) {
    await this.sql(tx, "CREATE TEMPORARY TABLE pairs (id int UNIQUE DEFERRABLE INITIALLY DEFERRED) ON COMMIT DROP");
    await this.sql(tx, "INSERT INTO pairs VALUES (1), (1)");
  }

  async load_versioned({ account }) {
    [this.#versioned] = await this.sql(undefined, `SELECT balance, version FROM accounts WHERE name = '${account}'`);
  }

  async store_versioned({ account }, tx) {
    const { balance, version } = this.#versioned;
    const [current] = await this.sql(tx, `SELECT version FROM accounts WHERE name = '${account}' FOR UPDATE`);
    if (current.version !== version) {
      throw new Error("stale version");
    }
    await this.sql(tx, `UPDATE accounts SET balance = ${balance - 1}, version = version + 1 WHERE name = '${account}'`);
  }

  async rival({ statement }) {
    const library = await libraryOf(this.request, "public", "elsewhere");
    await library.sql(library.orm, statement);
  }

  /** The neighbour's request begins here, outside the work. It goes on once the work has filled the limiter. */
  async with_neighbour({ steps, body }, tx) {
    const serve = () => Object.assign(new Caller(this.request, this, this.library), { events: this.events }).run(steps);
    const isFull = new Promise((resolve) => (this.#startNeighbour = resolve));
    this.#neighbour = isFull.then(() => this.#limit(serve));
    await this.run(body, tx);
  }

  async use_limiter() {
    await this.#limit(async () => {
      this.#startNeighbour();
      await setImmediate();
    });
    await this.#neighbour.catch((error) => this.events.push(`the neighbour has failed: ${describeError(error)}`));
  }
}

module.exports = { HabitCaller };
