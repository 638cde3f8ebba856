// Type-checks and runs every sample of docs/guide/node-orms.md and docs/reference/transactions-node.md.
// `prisma.mjs` generates clients from their models.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { generateMySQLDrizzleJson } from "drizzle-kit/api";
import connectKnex from "knex";
import { sql as kyselySql } from "kysely";
import { doneTable, fenceTable } from "leasehold";

import { postgres, unexpected } from "./databases.mjs";
import { generatePrisma } from "./prisma.mjs";
import { readPage, Samples, transpile } from "./samples.mjs";
import { clientOf, PACKAGE } from "./support.mjs";

const APPLICATION = join(PACKAGE, "test/orm-app");
const DROP = "DROP TABLE leasehold_done, leasehold_fence";
const PRISMA_QUERY = "tx.payment.create({ data: { invoice, cents } })";
/** What the payment imports from each ORM's module of the application. */
const IMPORTS = { Drizzle: "db, payment", Knex: "knex", TypeORM: "dataSource, Payment", Kysely: "db" };

const generated = await generatePrisma("postgres");
const samples = new Samples("guide/node-orms.md", "reference/transactions-node.md");
const write = (name, text) => writeFileSync(join(samples.project, name), text);
const runSample = (text, replacements) => import(samples.compile(text, replacements));

// The guide shows Prisma's payment, and a table of what changes with each other ORM.
const payment = samples.all.find((sample) => sample.includes(PRISMA_QUERY));
for (const [, orm, db, query] of readPage("guide/node-orms.md").matchAll(/^\| (\w+) \| `(from.*?)` \| `(.*)` \|$/gm)) {
  const sample = payment
    .replace("{ fromPrisma }", `{ ${db.split("(")[0]} }`)
    .replace('prisma } from "./prisma.js"', `${IMPORTS[orm]} } from "./${orm.toLowerCase()}.js"`)
    .replace("fromPrisma(prisma)", db)
    .replace(PRISMA_QUERY, query);
  samples.add(sample);
}

write("package.json", '{ "type": "module" }');
write("pay.ts", payment);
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

/** Runs the guide's test of the payment that has this `db`. */
async function testPayment(t, db, sql) {
  await sql("CREATE TABLE payment (id serial PRIMARY KEY, invoice text, cents integer)");
  globalThis.test = (name, body) => t.test(name, body);
  const pay = samples.compile(`${db}, fingerprint`).href;
  await runSample("is paid once", { "./pay.js": pay, 'import { test } from "node:test";': "" });
  assert.deepEqual(await sql("SELECT cents FROM payment"), [[995]]);
}

test("the samples are strict TypeScript, and tx has each ORM's own type", () => {
  samples.checkTypes([join(samples.project, "types.ts")]);
});

test("Prisma's models read the tables, and its payment is booked once", async (t) => {
  const { prisma, sql } = await start(t, "prisma");
  await testPayment(t, "fromPrisma(prisma)", sql);
  assert.equal((await prisma.leasehold_done.findMany()).length, 1);
  assert.deepEqual(await prisma.leasehold_fence.findMany(), []);

  await t.test("withdrawals from one account lose no update, and never overdraw it", async () => {
    await sql("CREATE TABLE account AS SELECT 1 AS id, 100 AS cents");
    const { withdraw } = await runSample("withdrawal:");
    const outcomes = await Promise.allSettled(["a", "b", "c", "d", "e"].map((key) => withdraw(key, 1, 30)));
    assert.equal(outcomes.filter(({ status }) => status === "fulfilled").length, 3);
    assert.deepEqual(await sql("SELECT cents FROM account"), [[10]]);
  });
});

test("a booking on a pool is committed once, also after the lock store has lost it", async (t) => {
  const { db, sql } = await postgres(t);
  await sql("CREATE TABLE booking (id serial, cents integer)");
  Object.assign(globalThis, { db, client: clientOf(t) });
  const { book } = await runSample("booking:", { "new Pool()": "db", 'import { client } from "./shared.js";': "" });
  assert.equal(await book("key", 995), 1);
  globalThis.client = clientOf(t);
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
  await testPayment(t, "fromDrizzle(db)", sql);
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

test("Knex migrates and pays", async (t) => {
  const { knex, sql } = await start(t, "knex");
  const { up, down } = await runSample("up(knex");
  await knex.transaction(down);
  await knex.transaction(up);
  await testPayment(t, "fromKnex(knex)", sql);
});

test("TypeORM migrates and pays, and leaves the tables alone", async (t) => {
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
  await testPayment(t, "fromTypeOrm(dataSource)", sql);
  await dataSource.undoLastMigration();
});

test("Kysely migrates and pays", async (t) => {
  const { db, sql } = await start(t, "kysely");
  await sql(DROP);
  await runSample('pool.on("connect"');
  await db.transaction().execute(async (tx) => {
    await kyselySql.raw(doneTable("postgres")).execute(tx);
    await kyselySql.raw(fenceTable("postgres")).execute(tx);
  });
  await testPayment(t, "fromKysely(db)", sql);
});

test("an application's own adapter commits once, and its locks join", async (t) => {
  const { settings } = await postgres(t);
  const knex = connectKnex({ client: "pg", connection: settings.login, pool: { min: 0, max: 1 } });
  t.after(() => knex.destroy());
  const { serializable } = await runSample("Adapter<");
  const client = clientOf(t);
  const call = client.idempotent("a", { db: serializable(knex) });
  const level = async (_, tx) => (await tx.raw("SHOW transaction_isolation")).rows[0].transaction_isolation;
  await call.run(() => client.lock("b", { db: serializable(knex) }).run(level));
  assert.equal(await call.run(unexpected), "serializable");
});

test("every sample has run", () => {
  assert.deepEqual([...samples.notRun], []);
});
