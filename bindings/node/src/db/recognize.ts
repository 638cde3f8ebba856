// Tells what the option `db` is, or what to write instead.

import { databaseError } from "../errors";
import { describe } from "../input";
import { hasMethods } from "./adapter";
import { adapterPool } from "./adapter-pool";
import { driverPool } from "./drivers";
import type { AnyAdapter } from "./orm-transaction";
import type { Pool } from "./pool";

const ONLY_OWN_TX = "of open transactions, only the work's own tx can be db";

/** Each ORM's objects and its transactions have these methods. */
const ORMS = [
  { name: "Prisma", adapter: "fromPrisma(prisma)", methods: ["$queryRawUnsafe"] },
  { name: "Drizzle", adapter: "fromDrizzle(db)", methods: ["$with", "select"] },
  { name: "Knex", adapter: "fromKnex(knex)", methods: ["queryBuilder", "raw"] },
  { name: "TypeORM", adapter: "fromTypeOrm(dataSource)", methods: ["createQueryBuilder"] },
  { name: "Kysely", adapter: "fromKysely(db)", methods: ["selectFrom"] },
];

function checkAdapter(value: unknown): AnyAdapter {
  const { dialect, orm } = value as Record<string, unknown>;
  if (dialect !== "postgres" && dialect !== "mysql") {
    throw databaseError('the dialect of an adapter must be "postgres" or "mysql"', 'for MariaDB, write "mysql"');
  }
  if (Object(orm) !== orm) {
    throw databaseError("the adapter has no orm", "set orm to the object whose transactions the adapter runs");
  }
  return value as AnyAdapter;
}

/** @internal */
export function recognize(value: unknown, label: string): Pool {
  const pool = driverPool(value);
  if (pool) {
    return pool;
  }
  const orm = ORMS.find(({ methods }) => hasMethods(value, ...methods));
  if (orm) {
    throw databaseError(
      `${label} is an object of ${orm.name}, which needs its adapter: write ${orm.adapter}`,
      `import the adapter from leasehold; ${ONLY_OWN_TX}`,
    );
  }
  if (hasMethods(value, "transaction", "execute")) {
    return adapterPool(checkAdapter(value));
  }
  const reason = hasMethods(value, "connect", "query") ? "; a single connection may be in another transaction" : "";
  throw databaseError(
    `${label} must be a pool of pg or mysql2, or an ORM's adapter, not ${describe(value)}${reason}`,
    `pass new pg.Pool(...) or mysql.createPool(...), and run the work's queries on its second argument; ${ONLY_OWN_TX}`,
  );
}
