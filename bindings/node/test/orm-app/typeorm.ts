// The application on TypeORM.

import { DataSource, EntitySchema } from "typeorm";

import { settings } from "./shared.js";

export { client } from "./shared.js";
export const Account = new EntitySchema<{ id: number; cents: number }>({
  name: "account",
  columns: { id: { type: Number, primary: true }, cents: { type: Number } },
});
export const dataSource = new DataSource({ type: "postgres", extra: settings().login, entities: [Account] });
export const close = () => dataSource.destroy();
