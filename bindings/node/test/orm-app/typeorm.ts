// The application on TypeORM.

import { DataSource, EntitySchema } from "typeorm";

import { settings } from "./shared.js";

export { client } from "./shared.js";
export const Payment = new EntitySchema<{ id: number; invoice: string; cents: number }>({
  name: "payment",
  columns: { id: { type: Number, primary: true, generated: true }, invoice: { type: String }, cents: { type: Number } },
});
export const dataSource = new DataSource({ type: "postgres", extra: settings().login, entities: [Payment] });
export const close = () => dataSource.destroy();
