// Tenants that use the same keys and jobs. `db.test.mjs` runs these.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { fromKysely, fromTypeOrm } from "leasehold";
import pg from "pg";

import { addEffect, countEffects, fail, postgres, stepsOf, unexpected } from "./databases.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, gate, logged, mistake, uniqueName, until } from "./support.mjs";

/** Each returns the `db` of a tenant, whose connections find Leasehold's tables in the schema of `settings`. */
const TENANTS = {
  search_path(t, { login, schema }, tenant) {
    const db = new pg.Pool({ ...login, options: `-c search_path=${tenant},${schema}` });
    t.after(() => db.end());
    return db;
  },
  async "Prisma's schema"(t, settings, schema) {
    const { db, close } = await ORMS.prisma({ ...settings, size: 1, schema });
    t.after(close);
    return db();
  },
  async "TypeORM's schema"(t, settings, schema) {
    const { orm, close } = await ORMS.typeorm({ ...settings, size: 1 });
    t.after(close);
    return fromTypeOrm(orm.setOptions({ schema }));
  },
  "Kysely's withSchema"(t, settings, schema) {
    const { orm, close } = ORMS.kysely({ ...settings, size: 1 });
    t.after(close);
    return fromKysely(orm.withSchema("overridden").withSchema(schema));
  },
};

/** A job whose period cannot end during a test. */
const BILL = { period: `0 0 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *` };

/**
 * Tests a job on one way to the database. `open(t)` returns `db`, `bill(tx)`, which writes one row, `count()` of those rows,
 * and `sql`. The other tenant is always a pool on PostgreSQL, because the tests have only one database on MySQL.
 */
export function testJobRows(open) {
  test("two tenants with their own tables run one job once each, in turn or at once", async (t) => {
    const { db, bill, count } = await open(t);
    const other = await postgres(t);
    const client = clientOf(t);
    const job = (name, db) => client.job(name, { ...BILL, db });
    await job("in-turn", other.db).run((_, tx) => addEffect(tx));
    assert.equal((await job("in-turn", db).run((_, tx) => bill(tx))).ran, true);

    const [started, leave] = [gate(), gate()];
    const first = job("at-once", other.db).run((_, tx) => (started.open(), leave.passed.then(() => addEffect(tx))));
    await started.passed;
    const second = job("at-once", db).run((_, tx) => bill(tx));
    await Promise.race([second, sleep(1000)]).finally(leave.open);
    assert.deepEqual([(await first).ran, (await second).ran], [true, true]);

    for (const repeat of ["in-turn", "at-once"].flatMap((name) => [job(name, other.db), job(name, db)])) {
      assert.equal((await repeat.run(unexpected)).reason, "done");
    }
    assert.deepEqual([await countEffects(other), await count()], [2, 2]);
  });

  test("a job is skipped while it runs in the same database, and runs again once its row is gone", async (t) => {
    const { db, bill, count, sql } = await open(t);
    const job = clientOf(t).job("bill", { ...BILL, db });
    const [started, leave] = [gate(), gate()];
    const first = job.run((_, tx) => (started.open(), leave.passed.then(() => bill(tx))));
    await started.passed;
    assert.equal((await job.run(unexpected).finally(leave.open)).reason, "held");
    await first;
    await sql("DELETE FROM leasehold_done");
    assert.equal((await job.run((_, tx) => bill(tx))).ran, true);
    assert.equal((await job.run(unexpected)).reason, "done");
    assert.equal(await count(), 2);
  });
}

/** Adapts a driver's pool to `testJobRows`. */
export const withEffects = (open) => async (t) => {
  const database = await open(t);
  return { ...database, bill: addEffect, count: () => countEffects(database) };
};

function testJobsOfTenants() {
  test("a joined job is skipped while it runs in the same database, and the transaction goes on", async (t) => {
    const database = await postgres(t);
    const client = clientOf(t);
    const [started, leave] = [gate(), gate()];
    const first = client.job("bill", { ...BILL, db: database.db }).run(() => (started.open(), leave.passed));
    await started.passed;
    const batch = client.lock("batch", { db: database.db }).run(async (_, tx) => {
      assert.equal((await client.job("bill", { ...BILL, db: tx }).run(unexpected)).reason, "held");
      await addEffect(tx);
    });
    await Promise.all([batch.finally(leave.open), first]);
    assert.equal(await countEffects(database), 1);
  });

  test("a retry runs although another tenant has succeeded since the failure", async (t) => {
    const tenants = [await postgres(t), await postgres(t)];
    const client = clientOf(t);
    const options = { ...BILL, retries: 2, retryDelay: "1s", standby: "1m" };
    const [first, second] = tenants.map(({ db }) => client.job("bill", { ...options, db }));
    let other;
    const outcome = await first.run((_, tx) => {
      if (other === undefined) {
        other = second.run((_, tx) => addEffect(tx));
        fail();
      }
      return addEffect(tx);
    });
    assert.deepEqual([outcome.ran, (await other).ran], [true, true]);
    assert.deepEqual(await Promise.all(tenants.map(countEffects)), [1, 1]);
  });

  test("the schedules of two tenants each commit a period, and outlast a missing table", async (t) => {
    const tenants = [await postgres(t), await postgres(t)];
    const client = clientOf(t);
    const name = uniqueName();
    const work = (run, tx) => addEffect(tx, (run.periodStart.getTime() / 1000) % 1e6);
    const start = ({ db }) => client.job(name, { db, period: "*/2 * * * * *" }).schedule(work);
    const schedules = await Promise.all(tenants.map(start));
    await until(async () => {
      const [first, second] = await Promise.all(tenants.map(stepsOf));
      return first.filter((period) => second.includes(period)).length >= 2;
    });
    const [, broken] = tenants;
    await broken.sql("ALTER TABLE leasehold_done RENAME TO hidden");
    await until(() => logged.some((message) => message.includes(`the job ${name}`)));
    const before = await countEffects(broken);
    await broken.sql("ALTER TABLE hidden RENAME TO leasehold_done");
    await until(async () => (await countEffects(broken)) > before);
    await Promise.all(schedules.map((schedule) => schedule.stop()));
    for (const { sql } of tenants) {
      assert.deepEqual(await sql("SELECT step FROM effects GROUP BY step HAVING count(*) > 1"), []);
    }
  });

  test("the row of a key is kept for decades, unless remember is set", async (t) => {
    const { db, sql } = await postgres(t);
    const client = clientOf(t);
    await client.idempotent("call", { db }).run(() => 1);
    await client.job("job", { db, key: "k" }).run(() => 1);
    await client.idempotent("short", { db, remember: "1h" }).run(() => 1);
    const inTwentyYears = Date.now() + 20 * 365 * 86_400_000;
    const rows = await sql(`SELECT expires_ms > ${inTwentyYears} FROM leasehold_done ORDER BY name`);
    assert.deepEqual(rows.flat(), [true, true, false]);
  });
}

export function testTenants() {
  testJobsOfTenants();

  for (const [name, open] of Object.entries(TENANTS)) {
    test(`with ${name} and one table of keys, a tenant does not get another's result`, async (t) => {
      const { sql, settings } = await postgres(t);
      const tenants = [`${settings.schema}_a`, `${settings.schema}_b`];
      await sql(tenants.map((tenant) => `CREATE SCHEMA ${tenant}`).join(";"));
      try {
        const [first, second] = await Promise.all(tenants.map((tenant) => open(t, settings, tenant)));
        const client = clientOf(t);
        await client.idempotent("pay:17", { db: first }).run(() => "receipt");
        // The new client stands for another process, whose lock store has no marker.
        for (const host of [client, clientOf(t)]) {
          await assert.rejects(host.idempotent("pay:17", { db: second }).run(unexpected), mistake("LH0507"));
          assert.equal(await host.idempotent("pay:17", { db: first }).run(unexpected), "receipt");
        }
      } finally {
        await sql(`DROP SCHEMA ${tenants.join()}`);
      }
    });
  }
}
