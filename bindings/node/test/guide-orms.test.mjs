// Type-checks and runs every sample of docs/guide/node-orms.md and docs/reference/transactions-node.md.
// `prisma.mjs` generates clients from their models.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { TransactionHost } from "@nestjs-cls/transactional";
import { TransactionalAdapterPrisma } from "@nestjs-cls/transactional-adapter-prisma";
import { generateMySQLDrizzleJson } from "drizzle-kit/api";
import connectKnex from "knex";
import { sql as kyselySql } from "kysely";
import { doneTable, fenceTable } from "leasehold";
import { DataSource } from "typeorm";

import { fail, postgres } from "./databases.mjs";
import { generatePrisma } from "./prisma.mjs";
import { readPage, Samples, transpile } from "./samples.mjs";
import { PACKAGE, strictClientOf } from "./support.mjs";

process.env.LEASEHOLD_STRICT = "1";

const APPLICATION = join(PACKAGE, "test/orm-app");
const DROP = "DROP TABLE leasehold_done, leasehold_fence";
const PRISMA_READ = /tx\.\$queryRaw.*FOR UPDATE`/;
const PRISMA_WRITE = "tx.account.update({ where: { id }, data: { cents: balance } })";
/** What the deposit imports from each ORM's module of the application, and how it writes the balance. */
const VARIANTS = {
  Drizzle: ["accounts, db, eq", "tx.update(accounts).set({ cents: balance }).where(eq(accounts.id, id))"],
  Knex: ["knex", 'tx("account").where({ id }).update({ cents: balance })'],
  TypeORM: ["Account, dataSource", "tx.update(Account, { id }, { cents: balance })"],
  Kysely: ["db", 'tx.updateTable("account").set({ cents: balance }).where("id", "=", id).execute()'],
};

const generated = await generatePrisma("postgres");
const samples = new Samples("guide/node-orms.md", "reference/transactions-node.md");
const write = (name, text) => writeFileSync(join(samples.project, name), text);
const runSample = (text, replacements) => import(samples.compile(text, replacements));

// The guide shows Prisma's deposit, and a table of what changes with each other ORM.
const prismaDeposit = samples.all.find((sample) => sample.includes(PRISMA_WRITE));
for (const [, orm, db, read] of readPage("guide/node-orms.md").matchAll(/^\| (\w+) \| `(from.*?)` \| `(.*)` \|$/gm)) {
  const [imports, update] = VARIANTS[orm];
  const sample = prismaDeposit
    .replace("{ fromPrisma }", `{ ${db.split("(")[0]} }`)
    .replace('prisma } from "./prisma.js"', `${imports} } from "./${orm.toLowerCase()}.js"`)
    .replace("fromPrisma(prisma)", db)
    .replace(PRISMA_READ, read)
    .replace(PRISMA_WRITE, update);
  samples.add(sample);
}

write("package.json", '{ "type": "module" }');
write("deposit.service.ts", samples.all.find((sample) => sample.includes("class DepositService")));
cpSync(generated, join(samples.project, "generated"), { recursive: true });
write("generated/package.json", "{}");
write("generated/client.js", 'module.exports = require("./bundle.cjs");');
for (const name of readdirSync(APPLICATION)) {
  const source = readFileSync(join(APPLICATION, name), "utf8");
  write(name, source);
  write(name.replace(".ts", ".js"), transpile(source));
}

/** Returns an ORM's module of the application, on a new schema that has Leasehold's tables. */
async function start(t, orm) {
  const { settings, sql } = await postgres(t);
  await sql("DROP TABLE effects");
  globalThis.databaseSettings = settings;
  const application = await import(join(samples.project, `${orm}.js`));
  t.after(application.close);
  return { ...application, sql, settings };
}

/** Sends each of 20 deposits twice at once, through the sample that has this `db`. */
async function testDeposits(db, sql) {
  await sql("CREATE TABLE account (id integer PRIMARY KEY, cents integer); INSERT INTO account VALUES (1, 0)");
  const { deposit } = await runSample(`, { db: ${db}, fingerprint`);
  const keys = Array.from({ length: 20 }, () => randomUUID());
  const results = await Promise.all([...keys, ...keys].map((key) => deposit(key, 1, 5)));
  assert.deepEqual(results.slice(20), results.slice(0, 20));
  assert.deepEqual(await sql("SELECT cents FROM account"), [[100]]);
}

test("the samples are strict TypeScript, and tx has each ORM's own type", () => {
  samples.checkTypes([join(samples.project, "types.ts")]);
});

test("Prisma's models read the tables, and its deposits are booked once", async (t) => {
  const { prisma, sql } = await start(t, "prisma");
  await testDeposits("fromPrisma(prisma)", sql);
  assert.equal((await prisma.leasehold_done.findMany()).length, 20);
  assert.deepEqual(await prisma.leasehold_fence.findMany(), []);

  await t.test("instalments never exceed the total of their invoice", async () => {
    await sql("CREATE TABLE payment (id serial PRIMARY KEY, invoice text, cents integer)");
    const { payInstalment } = await runSample("instalment:");
    const outcomes = await Promise.allSettled(["a", "b", "c", "d", "e"].map((key) => payInstalment(key, "7", 30, 100)));
    assert.equal(outcomes.filter(({ status }) => status === "fulfilled").length, 3);
    assert.deepEqual(await sql("SELECT cents FROM payment"), [[30], [30], [30]]);
  });

  await t.test("a query on the ambient transaction commits only with the work", async (t) => {
    const { ambient } = await runSample("TransactionHost<");
    const options = new TransactionalAdapterPrisma({}).optionsFactory(prisma);
    const host = new TransactionHost({ ...options, defaultTxOptions: { maxWait: 60_000, timeout: 60_000 } });
    const call = strictClientOf(t).idempotent("ambient", { db: ambient(prisma, host) });
    const pay = (then) => call.run(() => host.tx.payment.create({ data: { invoice: "8", cents: 1 } }).then(then));
    await assert.rejects(pay(fail), RangeError);
    await pay();
    assert.deepEqual(await sql("SELECT cents FROM payment WHERE invoice = '8'"), [[1]]);
  });
});

test("a booking on a pool is committed once, also after the lock store has lost it", async (t) => {
  const { db, sql } = await postgres(t);
  await sql("CREATE TABLE booking (id serial, cents integer)");
  Object.assign(globalThis, { db, client: strictClientOf(t) });
  const { book } = await runSample("booking:", { "new Pool()": "db", 'import { client } from "./shared.js";': "" });
  assert.equal(await book("key", 995), 1);
  globalThis.client = strictClientOf(t);
  assert.equal(await book("key", 995), 1);
  assert.deepEqual(await sql("SELECT cents FROM booking"), [[995]]);
});

/** Runs `drizzle-kit push` with the guide's tables, and returns its output. */
async function pushWithDrizzle({ login, schema }) {
  const tables = samples.compile("pgTable(", {
    "pgTable,": "pgSchema,",
    "pgTable(": "schema.table(",
    "export const leaseholdDone": `export const schema = pgSchema("${schema}");\nexport const leaseholdDone`,
  });
  const dbCredentials = { url: login.connectionString };
  const config = { dialect: "postgresql", schema: tables.pathname, schemaFilter: [schema], dbCredentials, verbose: true };
  write("drizzle.config.json", JSON.stringify(config));
  const args = [join(PACKAGE, "node_modules/drizzle-kit/bin.cjs"), "push"];
  return (await promisify(execFile)(process.execPath, args, { cwd: samples.project, timeout: 120_000 })).stdout;
}

test("drizzle-kit keeps existing tables and creates missing ones", async (t) => {
  const { sql, settings } = await start(t, "drizzle");
  assert.match(await pushWithDrizzle(settings), /No changes detected/);
  await sql(DROP);
  assert.match(await pushWithDrizzle(settings), /Changes applied/);
  await testDeposits("fromDrizzle(db)", sql);
});

test("Drizzle's tables for MySQL have the columns of Leasehold's", async () => {
  const { tables } = await generateMySQLDrizzleJson(await runSample("mysqlTable("));
  const definitions = { leasehold_done: doneTable("mysql"), leasehold_fence: fenceTable("mysql") };
  for (const [table, sql] of Object.entries(definitions)) {
    const columns = Array.from(sql.matchAll(/^ +([a-z_]+) +(\S+)/gm), ([, name, type]) => [name, type.toLowerCase()]);
    assert.deepEqual(Object.values(tables[table].columns).map(({ name, type }) => [name, type]), columns);
  }
  assert.deepEqual(Object.keys(tables.leasehold_done.compositePrimaryKeys), ["leasehold_done_name_slot"]);
});

test("Knex migrates and books deposits", async (t) => {
  const { knex, sql } = await start(t, "knex");
  const { up, down } = await runSample("up(knex");
  await knex.transaction(down);
  await knex.transaction(up);
  await testDeposits("fromKnex(knex)", sql);
});

test("TypeORM migrates and books deposits, and leaves the tables alone", async (t) => {
  const { dataSource, sql } = await start(t, "typeorm");
  await sql(DROP);
  class Leasehold1700000000000 {
    async up(runner) {
      await runner.query(doneTable("postgres"));
      await runner.query(fenceTable("postgres"));
    }

    async down(runner) {
      await runner.query(DROP);
    }
  }
  await dataSource.setOptions({ migrations: [Leasehold1700000000000], migrationsRun: true }).initialize();
  const { upQueries } = await dataSource.driver.createSchemaBuilder().log();
  assert.deepEqual(upQueries.filter(({ query }) => query.includes("leasehold")), []);
  await testDeposits("fromTypeOrm(dataSource)", sql);

  await t.test("NestJS injects the service, and the guide's test passes", async (t) => {
    const service = samples.compile("class DepositService", { "connect()": 'connect("memory:")' });
    const { DepositModule, DepositService } = await import(service);
    class Database {}
    Module({ providers: [{ provide: DataSource, useValue: dataSource }], exports: [DataSource] })(Database);
    const root = { module: DepositModule, imports: [Database] };
    const application = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
    assert.deepEqual(await application.get(DepositService).deposit("key", 1, 5), { balance: 105 });
    globalThis.test = (name, body) => t.test(name, body);
    await runSample("counts once", { "./deposit.service.js": service.href, 'import { test } from "node:test";': "" });
    assert.deepEqual(await sql("SELECT cents FROM account"), [[500]]);
  });
  await dataSource.undoLastMigration();
});

test("Kysely migrates and books deposits", async (t) => {
  const { db, sql } = await start(t, "kysely");
  await sql(DROP);
  await runSample('pool.on("connect"');
  await db.transaction().execute(async (tx) => {
    await kyselySql.raw(doneTable("postgres")).execute(tx);
    await kyselySql.raw(fenceTable("postgres")).execute(tx);
  });
  await testDeposits("fromKysely(db)", sql);
});

test("an application's own adapter commits once, and its locks join", async (t) => {
  const { settings } = await postgres(t);
  const knex = connectKnex({ client: "pg", connection: settings.login, pool: { min: 0, max: 1 } });
  t.after(() => knex.destroy());
  const { serializable } = await runSample("function serializable");
  const client = strictClientOf(t);
  const call = client.idempotent("a", { db: serializable(knex) });
  const level = async (_, tx) => (await tx.raw("SHOW transaction_isolation")).rows[0].transaction_isolation;
  const work = t.mock.fn((_, tx) => client.lock("b", { db: tx }).run(level));
  assert.deepEqual([await call.run(work), await call.run(work)], ["serializable", "serializable"]);
  assert.equal(work.mock.callCount(), 1);
});

test("every sample has run", () => {
  assert.deepEqual([...samples.notRun], []);
});
