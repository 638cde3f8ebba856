// Generates Prisma's client for the tests' tables and the manual's models.

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { build } from "esbuild";

const MODULES = fileURLToPath(new URL("../node_modules", import.meta.url));
const DOCS = new URL("../../../docs/", import.meta.url);
const CACHE = join(MODULES, ".cache/leasehold-prisma");
const modelsIn = (page) => readFileSync(new URL(page, DOCS), "utf8").match(/^```prisma\n(.*?)^```$/ms)[1];
const POSTGRES_MODELS = modelsIn("guide/node-orms.md");
const MYSQL_MODELS = modelsIn("reference/transactions-node.md");
/** Generating runs no schema engine, but the command downloads one unless it is given a path. */
const OFFLINE = { PRISMA_SCHEMA_ENGINE_BINARY: "/bin/false", CHECKPOINT_DISABLE: "1" };

const schemaOf = (dialect) => `
  generator client {
    provider     = "prisma-client"
    engineType   = "client"
    moduleFormat = "cjs"
    output       = "generated"
  }
  datasource db {
    provider = "${dialect === "postgres" ? "postgresql" : "mysql"}"
  }
  model bookings {
    receipt String @id
    payment String
  }
  model account {
    id    Int @id
    cents Int
  }
  model payment {
    id      Int    @id @default(autoincrement())
    invoice String
    cents   Int
  }
  ${dialect === "postgres" ? POSTGRES_MODELS : MYSQL_MODELS}`;

async function generate(dialect) {
  const schema = schemaOf(dialect);
  const directory = join(CACHE, createHash("sha256").update(schema).digest("hex"));
  if (existsSync(directory)) {
    return directory;
  }
  mkdirSync(CACHE, { recursive: true });
  const cwd = mkdtempSync(join(CACHE, "new-"));
  const generated = join(cwd, "generated");
  try {
    writeFileSync(join(cwd, "schema.prisma"), schema);
    const args = [join(MODULES, "prisma/build/index.js"), "generate", "--no-hints"];
    await promisify(execFile)(process.execPath, args, { cwd, env: { ...process.env, ...OFFLINE } });
    const files = { entryPoints: [join(generated, "client.ts")], outfile: join(generated, "bundle.cjs") };
    await build({ ...files, bundle: true, platform: "node", packages: "external" });
    renameSync(generated, directory);
  } catch (error) {
    // Another process may have been faster.
    if (!existsSync(directory)) {
      throw error;
    }
  } finally {
    rmSync(cwd, { recursive: true });
  }
  return directory;
}

const directories = {};

/** Returns the directory that has the client, as `client.ts` and as `bundle.cjs`. */
export function generatePrisma(dialect) {
  directories[dialect] ??= generate(dialect);
  return directories[dialect];
}
