// The application on Drizzle.

import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, serial, text } from "drizzle-orm/pg-core";

import { settings } from "./shared.js";

export { client } from "./shared.js";
export const payment = pgTable("payment", { id: serial(), invoice: text(), cents: integer() });
export const db = drizzle({ connection: settings().login, schema: { payment } });
export const close = () => db.$client.end();
