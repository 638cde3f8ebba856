// Pools of each driver on each database, with empty tables for one test.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";

import { doneTable, fenceTable } from "leasehold";
import mysql from "mysql2";
import mysqlPromise from "mysql2/promise";
import pg from "pg";

import { STORES } from "./support.mjs";

const TABLES = "leasehold_done, leasehold_fence, effects, bookings";
const EFFECTS = "CREATE TABLE effects (step integer)";
/** These show which connection a pool lends, and the settings that Leasehold changes. */
const POSTGRES_STATE =
  "SELECT pg_backend_pid(), current_setting('lock_timeout'), current_setting('idle_in_transaction_session_timeout')";
const MYSQL_STATE = "SELECT CONNECTION_ID(), @@innodb_lock_wait_timeout, @@wait_timeout, @@autocommit";

/** Each test has a schema of its own. */
export async function postgres(t, options = {}) {
  const schema = `node_${randomUUID().replaceAll("-", "")}`;
  const settings = { connectionString: STORES.postgres.split("?")[0], options: `-c search_path=${schema}` };
  const admin = new pg.Pool(settings);
  const db = new pg.Pool({ ...settings, max: 3, ...options });
  t.after(async () => {
    await db.end();
    await admin.query(`DROP SCHEMA ${schema} CASCADE`);
    await admin.end();
  });
  await admin.query([`CREATE SCHEMA ${schema}`, doneTable("postgres"), fenceTable("postgres"), EFFECTS].join(";\n"));
  const rows = async (tx, text) => (await tx.query({ text, rowMode: "array" })).rows;
  return {
    db,
    settings: { dialect: "postgres", login: settings, schema },
    sql: (text) => rows(admin, text),
    rowsOf: rows,
    stateOf: (pool) => rows(pool, POSTGRES_STATE),
    sessionOf: async (tx) => (await rows(tx, "SELECT pg_backend_pid()"))[0][0],
    terminate: (session) => admin.query(`SELECT pg_terminate_backend(${session})`),
  };
}

function mysqlLogin(uri) {
  const { hostname: host, port, username: user, password, pathname } = new URL(uri);
  const address = { host, port: Number(port), database: pathname.slice(1), connectTimeout: 60_000 };
  return { ...address, user, password: decodeURIComponent(password), allowPublicKeyRetrieval: true };
}

/** The test user has only one database, so these tests take turns on each server. */
async function onMysql(t, url, driver, options = {}) {
  const uri = url.split("?")[0];
  const admin = mysqlPromise.createPool({ uri, allowPublicKeyRetrieval: true });
  const db = driver.createPool({ uri, allowPublicKeyRetrieval: true, connectionLimit: 3, ...options });
  t.after(async () => {
    await (db.promise?.() ?? db).end();
    await admin.query(`DROP TABLE IF EXISTS ${TABLES}`);
    await admin.end();
  });
  for (const statement of [doneTable("mysql"), fenceTable("mysql"), EFFECTS]) {
    await admin.query(statement);
  }
  const rows = async (tx, sql) => (await tx.query({ sql, rowsAsArray: true }))[0];
  return {
    db,
    settings: { dialect: "mysql", login: mysqlLogin(uri) },
    sql: (sql) => rows(admin, sql),
    rowsOf: rows,
    stateOf: (pool) => rows(pool.promise?.() ?? pool, MYSQL_STATE),
    sessionOf: async (tx) => (await rows(tx, "SELECT CONNECTION_ID()"))[0][0],
    terminate: (session) => admin.query(`KILL ${session}`),
  };
}

export const DATABASES = {
  "pg on PostgreSQL": postgres,
  "mysql2/promise on MySQL": (t, options) => onMysql(t, STORES.mysql, mysqlPromise, options),
  "mysql2 on MariaDB": (t, options) => onMysql(t, STORES.mariadb, mysql, options),
};

export const borrow = (db) => (db.getConnection ? (db.promise?.() ?? db).getConnection() : db.connect());
export const addEffect = (tx, step = 0) => tx.query(`INSERT INTO effects VALUES (${step})`);
export const countEffects = async ({ sql }) => (await sql("SELECT step FROM effects")).length;
export const stepsOf = async ({ sql }) => (await sql("SELECT step FROM effects ORDER BY step")).flat();

export const MISUSE = { name: "ConfigError", code: "LH0062" };
export const unexpected = () => assert.fail("the work has run");

export function fail() {
  throw new RangeError();
}
