// The application on Kysely.

import { type Generated, Kysely, PostgresDialect } from "kysely";
import { Pool } from "pg";

import { settings } from "./shared.js";

export interface Tables {
  payment: { id: Generated<number>; invoice: string; cents: number };
}

export { client } from "./shared.js";
export const pool = new Pool(settings().login);
export const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
export const close = () => db.destroy();
