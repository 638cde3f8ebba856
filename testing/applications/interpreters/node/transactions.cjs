// Runs work in each framework's own transaction, without Leasehold.

"use strict";

const { begin } = require("./drivers.cjs");

/** Prisma's own limits are too short for a loaded machine. */
const PRISMA_LIMITS = { maxWait: 300_000, timeout: 300_000 };

const pascalCase = (words) => words.replace(/(?:^| )(\w)/g, (_, letter) => letter.toUpperCase());

async function onConnection(connection, work) {
  try {
    return await begin(connection, work);
  } finally {
    connection.release();
  }
}

/** `level` is an isolation level in lower case, or absent. */
const TRANSACTIONS = {
  pg: async (pool, work) => onConnection(await pool.connect(), work),
  mysql2: async (pool, work) => onConnection(await pool.getConnection(), work),
  prisma: (orm, work, level) =>
    orm.$transaction(work, { ...PRISMA_LIMITS, isolationLevel: level && pascalCase(level) }),
  drizzle: (orm, work, level) => orm.transaction(work, level && { isolationLevel: level }),
  knex: (orm, work, level) => orm.transaction(work, { isolationLevel: level }),
  typeorm: (orm, work, level) => (level ? orm.transaction(level.toUpperCase(), work) : orm.transaction(work)),
  kysely: (orm, work, level) => (level ? orm.transaction().setIsolationLevel(level) : orm.transaction()).execute(work),
  sequelize: (orm, work, level) => orm.transaction({ isolationLevel: level?.toUpperCase() }, work),
};

module.exports = { PRISMA_LIMITS, TRANSACTIONS };
