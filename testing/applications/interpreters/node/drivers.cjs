// Gives the drivers' pools and Sequelize the interface of `ORMS` in the package's tests.

"use strict";

const { fromPackage } = require("./modules.cjs");

let savepoints = 0;

async function between(connection, [begin, commit, rollback], work) {
  await connection.query(begin);
  try {
    const value = await work(connection);
    await connection.query(commit);
    return value;
  } catch (error) {
    await connection.query(rollback);
    throw error;
  }
}

/** Runs `work` in a transaction. On Leasehold's `tx`, these statements act on a savepoint. */
const begin = (connection, work) => between(connection, ["BEGIN", "COMMIT", "ROLLBACK"], work);

function savepoint(connection, work) {
  const name = `SAVEPOINT own_${savepoints++}`;
  return between(connection, [name, `RELEASE ${name}`, `ROLLBACK TO ${name}`], work);
}

function openPool({ dialect, login, size, setUp }) {
  const isPostgres = dialect === "postgres";
  const pool = isPostgres
    ? new (fromPackage("pg").Pool)({ ...login, max: size })
    : fromPackage("mysql2/promise").createPool({ ...login, connectionLimit: size });
  pool.on("connection", (connection) => connection.query(setUp));
  return {
    orm: pool,
    db: () => pool,
    book: (tx, { receipt, payment }) =>
      tx.query(`INSERT INTO bookings VALUES (${isPostgres ? "$1, $2" : "?, ?"})`, [receipt, payment]),
    async sql(tx, text) {
      const result = await tx.query(text);
      return isPostgres ? result.rows : result[0];
    },
    nest: begin,
    plainNest: savepoint,
    close: () => pool.end(),
  };
}

/** Sequelize's queries find their transaction in the namespace of `useCLS`, so the work never passes `tx` to them. */
function openSequelize({ dialect, login, size, setUp }) {
  const { DataTypes, Sequelize } = fromPackage("sequelize");
  const { createNamespace, getNamespace } = fromPackage("cls-hooked");
  Sequelize.useCLS(getNamespace("sequelize") ?? createNamespace("sequelize"));
  const isPostgres = dialect === "postgres";
  const orm = new Sequelize(login.database, login.user, login.password, {
    dialect,
    host: login.host,
    port: login.port,
    dialectOptions: isPostgres ? { options: login.options } : {},
    pool: { max: size, acquire: 300_000 },
    hooks: isPostgres ? {} : { afterConnect: (connection) => connection.promise().query(setUp) },
    logging: false,
  });
  const columns = { receipt: { type: DataTypes.STRING, primaryKey: true }, payment: DataTypes.STRING };
  const bookings = orm.define("bookings", columns, { timestamps: false });
  const adapter = {
    dialect,
    orm,
    transaction: (work) => orm.transaction(work),
    async execute(transaction, { sql, params, returnsRows }) {
      const connection = isPostgres ? transaction.connection : transaction.connection.promise();
      const result = await connection.query(sql, params);
      if (isPostgres) {
        return returnsRows ? result.rows : (result.rowCount ?? 0);
      }
      return returnsRows ? result[0] : result[0].affectedRows;
    },
  };
  return {
    orm,
    db: () => adapter,
    book: (_, row) => bookings.create(row),
    sql: async (tx, text) => (await orm.query(text, tx === orm ? { transaction: null } : {}))[0],
    nest: (transaction, work) => orm.transaction({ transaction }, work),
    close: () => orm.close(),
  };
}

module.exports = { DRIVERS: { pg: openPool, mysql2: openPool, sequelize: openSequelize }, begin };
