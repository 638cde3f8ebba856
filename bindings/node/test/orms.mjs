// Gives each ORM the same interface, for these tests and for the generated applications.
//
// An ORM is opened on `{ dialect, login, size, setUp }`. `login` has the driver's settings, `size` is that of the pool, and
// `setUp` is a statement for each new connection to MySQL. The result has:
//
// - `orm`, its object, and `db()`, which makes a new adapter;
// - `book(tx, row)`, which inserts into `bookings` through the ORM's own model or builder;
// - `sql(tx, text)`, which returns rows;
// - `nest(tx, work)`, which runs a nested transaction;
// - `close()`.

import { createRequire } from "node:module";
import { join } from "node:path";

import { fromDrizzle, fromKnex, fromKysely, fromPrisma, fromTypeOrm } from "leasehold";
import mysql from "mysql2";
import pg from "pg";

import { generatePrisma } from "./prisma.mjs";

/** An interpreter loads only its own ORM. */
const require = createRequire(import.meta.url);
const ignore = () => {};

function newPool({ dialect, login, size, setUp }) {
  if (dialect === "postgres") {
    return new pg.Pool({ ...login, max: size }).on("error", ignore);
  }
  const pool = mysql.createPool({ ...login, connectionLimit: size });
  return pool.on("connection", (connection) => connection.query(setUp));
}

const rowsOf = (result) => result.rows ?? result[0];

async function prisma({ dialect, login, size, setUp, schema, useTextProtocol = true }) {
  const { PrismaClient } = require(join(await generatePrisma(dialect), "bundle.cjs"));
  const { PrismaPg } = require("@prisma/adapter-pg");
  const { PrismaMariaDb } = require("@prisma/adapter-mariadb");
  const timeouts = { connectTimeout: 60_000, acquireTimeout: 300_000 };
  const adapter =
    dialect === "postgres"
      ? new PrismaPg({ ...login, max: size }, { schema })
      : new PrismaMariaDb({ ...login, ...timeouts, connectionLimit: size, initSql: setUp }, { useTextProtocol });
  // No transaction would meet these limits, unless the adapter lifts them.
  const orm = new PrismaClient({ adapter, transactionOptions: { maxWait: 1, timeout: 1 } }).$extends({});
  return {
    orm,
    db: () => fromPrisma(orm),
    book: (tx, data) => tx.bookings.create({ data }),
    sql: (tx, text) => tx.$queryRawUnsafe(text),
    nest: (tx, work) => tx.$transaction(work),
    close: () => orm.$disconnect(),
  };
}

function drizzle(settings) {
  const isPostgres = settings.dialect === "postgres";
  const { pgTable, mysqlTable, text } = require(isPostgres ? "drizzle-orm/pg-core" : "drizzle-orm/mysql-core");
  const bookings = (pgTable ?? mysqlTable)("bookings", { receipt: text("receipt"), payment: text("payment") });
  const pool = newPool(settings);
  const orm = require(isPostgres ? "drizzle-orm/node-postgres" : "drizzle-orm/mysql2").drizzle(pool);
  return {
    orm,
    db: () => fromDrizzle(orm),
    book: (tx, row) => tx.insert(bookings).values(row),
    sql: async (tx, text) => rowsOf(await tx.execute(text)),
    nest: (tx, work) => tx.transaction(work),
    close: () => new Promise((resolve) => pool.end(resolve)),
  };
}

function knex({ dialect, login, size, setUp }) {
  const afterCreate = (connection, done) => (dialect === "postgres" ? done() : connection.query(setUp, done));
  const orm = require("knex")({
    client: dialect === "postgres" ? "pg" : "mysql2",
    connection: { ...login },
    pool: { min: 0, max: size, afterCreate },
    acquireConnectionTimeout: 300_000,
    // Leasehold's own statements must not depend on the form of results.
    postProcessResponse: (response) => ({ response }),
    log: { warn: ignore },
  });
  return {
    orm,
    db: () => fromKnex(orm),
    book: (tx, row) => tx("bookings").insert(row),
    sql: async (tx, text) => rowsOf((await tx.raw(text)).response),
    nest: (tx, work) => tx.transaction(work),
    close: () => orm.destroy(),
  };
}

async function typeorm(settings) {
  const { DataSource, EntitySchema } = require("typeorm");
  const { dialect, login, size } = settings;
  const columns = { receipt: { type: String, primary: true }, payment: { type: String } };
  const bookings = new EntitySchema({ name: "bookings", columns });
  const driver = dialect === "postgres" ? pg : { ...mysql, createPool: () => newPool(settings) };
  const options = { type: dialect, driver, database: login.database, extra: login, poolSize: size };
  const orm = await new DataSource({ ...options, entities: [bookings] }).initialize();
  return {
    orm,
    db: () => fromTypeOrm(orm),
    book: (tx, row) => tx.getRepository(bookings).insert(row),
    sql: (tx, text) => tx.query(text),
    nest: (tx, work) => tx.transaction(work),
    close: () => orm.destroy(),
  };
}

function kysely(settings) {
  const { CamelCasePlugin, Kysely, MysqlDialect, ParseJSONResultsPlugin, PostgresDialect, sql } = require("kysely");
  const pool = newPool(settings).on("connect", (connection) => connection.on("error", ignore));
  const dialect = settings.dialect === "postgres" ? new PostgresDialect({ pool }) : new MysqlDialect({ pool });
  // These would rename Leasehold's columns, and parse its stored results.
  const orm = new Kysely({ dialect, plugins: [new CamelCasePlugin(), new ParseJSONResultsPlugin()] });
  return {
    orm,
    db: () => fromKysely(orm),
    book: (tx, row) => tx.insertInto("bookings").values(row).execute(),
    sql: async (tx, text) => (await sql.raw(text).execute(tx)).rows,
    async nest(tx, work) {
      await sql`SAVEPOINT nested`.execute(tx);
      try {
        return await work(tx);
      } catch (error) {
        await sql`ROLLBACK TO SAVEPOINT nested`.execute(tx);
        throw error;
      }
    },
    close: () => orm.destroy(),
  };
}

export const ORMS = { prisma, drizzle, knex, typeorm, kysely };
