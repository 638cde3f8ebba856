// Extends an ORM's object, as the axis "extension" says. Each function takes a library, and returns the extended one.

"use strict";

const { fromPackage } = require("./modules.cjs");
const { PRISMA_LIMITS } = require("./transactions.cjs");

const { fromKnex, fromKysely, fromPrisma } = fromPackage(".");

function extendPrisma(library, extension) {
  const orm = library.orm.$extends(extension);
  return { ...library, orm, db: () => fromPrisma(orm) };
}

/** The subscriber writes a note for each booking, through the transaction that TypeORM gives it. */
function subscribe(library, moment) {
  const write = (queryRunner) => {
    const receipts = queryRunner.data.receipts?.splice(0) ?? [];
    return Promise.all(receipts.map((receipt) => queryRunner.query(`INSERT INTO notes VALUES ('${receipt}-audit')`)));
  };
  library.orm.subscribers.push(
    {
      beforeInsert({ queryRunner, entity }) {
        queryRunner.data.receipts = [entity.receipt];
      },
    },
    { [moment]: ({ queryRunner }) => write(queryRunner) },
  );
  return library;
}

const EXTENSIONS = {
  "query log": (library) => extendPrisma(library, { query: { $allOperations: ({ args, query }) => query(args) } }),

  "computed field": (library) =>
    extendPrisma(library, {
      result: { bookings: { title: { needs: { payment: true }, compute: ({ payment }) => `for ${payment}` } } },
    }),

  /** Prisma's example of row-level security. */
  "batch around each query": (library) =>
    extendPrisma(library, {
      query: {
        $allModels: {
          async $allOperations({ args, query }) {
            const setting = library.orm.$executeRaw`SELECT set_config('app.tenant', 'a', TRUE)`;
            const [, result] = await library.orm.$transaction([setting, query(args)], PRISMA_LIMITS);
            return result;
          },
        },
      },
    }),

  "user parameters"(library) {
    const orm = library.orm.withUserParams({ user: "a" });
    return { ...library, orm, db: () => fromKnex(orm) };
  },

  plugin(library) {
    const orm = library.orm.withPlugin(new (fromPackage("kysely").DeduplicateJoinsPlugin)());
    return { ...library, orm, db: () => fromKysely(orm) };
  },

  "subscriber after an insert": (library) => subscribe(library, "afterInsert"),
  "subscriber before the commit": (library) => subscribe(library, "beforeTransactionCommit"),
};

module.exports = { EXTENSIONS };
