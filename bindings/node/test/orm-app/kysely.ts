// The application on Kysely.

import { Kysely, PostgresDialect } from "kysely";
import { Pool } from "pg";

import { settings } from "./shared.js";

export interface Tables {
  account: { id: number; cents: number };
}

export { client } from "./shared.js";
export const pool = new Pool(settings().login);
export const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
export const close = () => db.destroy();
