// Tenants that use the same keys and jobs. `db.test.mjs` runs these.

import assert from "node:assert/strict";
import { test } from "node:test";

import { fromKysely, fromTypeOrm } from "leasehold";
import pg from "pg";

import { postgres, unexpected } from "./databases.mjs";
import { ORMS } from "./orms.mjs";
import { clientOf, mistake } from "./support.mjs";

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

export function testTenants() {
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
