// The application on Knex.

import connect from "knex";

import { settings } from "./shared.js";

export { client } from "./shared.js";
export const knex = connect({ client: "pg", connection: settings().login });
export const close = () => knex.destroy();
