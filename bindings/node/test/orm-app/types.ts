// The type that `tx` has with each ORM. This file is only compiled.

import type { Knex } from "knex";
import type { Transaction } from "kysely";
import { fromDrizzle, fromKnex, fromKysely, fromPrisma, fromTypeOrm, sweep } from "leasehold";
import type { EntityManager } from "typeorm";

import { db as drizzle } from "./drizzle.js";
import { knex } from "./knex.js";
import { db as kysely, type Tables } from "./kysely.js";
import { prisma } from "./prisma.js";
import { client } from "./shared.js";
import { dataSource } from "./typeorm.js";

/** Unlike an assignment, this fails for `any` and `never`. */
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

const extended = prisma.$extends({ model: { payment: { currency: () => "EUR" as const } } });
await client.lock("a", { db: fromPrisma(extended) }).run((_, outer) =>
  client.idempotent("b", { db: outer }).run((_, tx) => {
    const currency = tx.payment.currency();
    return [true satisfies Same<typeof currency, "EUR">, currency];
  }),
);

await client.job("a", { db: fromDrizzle(drizzle), key: "k" }).run((_, tx) => {
  return [true satisfies Same<typeof tx, Parameters<Parameters<typeof drizzle.transaction>[0]>[0]>, tx];
});

await client.scope().lock("a", { db: fromKnex(knex), maxIdle: "1m" }).run((_, outer) =>
  client.lock("b", { db: outer }).run((_, tx) => [true satisfies Same<typeof tx, Knex.Transaction>, tx]),
);

await client.lock("a", { db: fromTypeOrm(dataSource) }).run((_, tx) => {
  return [true satisfies Same<typeof tx, EntityManager>, tx];
});

await client.idempotent("a", { db: fromKysely(kysely) }).run((_, tx) => {
  return [true satisfies Same<typeof tx, Transaction<Tables>>, tx];
});

await sweep(fromPrisma(prisma));
// @ts-expect-error Each ORM has its own adapter.
fromDrizzle(knex);
