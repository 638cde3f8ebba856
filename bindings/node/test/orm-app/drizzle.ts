// The application on Drizzle.

import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";

import { settings } from "./shared.js";

export { eq } from "drizzle-orm";
export { client } from "./shared.js";
export const accounts = pgTable("account", { id: integer().primaryKey(), cents: integer().notNull() });
export const db = drizzle({ connection: settings().login, schema: { accounts } });
export const close = () => db.$client.end();
