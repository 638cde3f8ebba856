// A NestJS application with a cron job. Its argument is the job's period in seconds.

import "reflect-metadata";

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, ScheduleModule } from "@nestjs/schedule";
import { connect } from "leasehold";
import pg from "pg";

const seconds = Number(process.argv[2]);
const { DATABASE_URL, INSTANCE } = process.env;
const pool = new pg.Pool({ connectionString: DATABASE_URL });
// Each firing is at the boundary of two periods. Without a tolerance, an early one would count for the period that ends.
const job = connect(DATABASE_URL).job("report", { period: `${seconds}s`, tolerance: "500ms" });

class Reports {
  async report() {
    const firing = Math.floor((Date.now() + 500) / (seconds * 1000));
    await job.run(async (run) => {
      const period = run.periodStart.getTime() / (seconds * 1000);
      await pool.query("INSERT INTO runs VALUES ($1, $2)", [period, INSTANCE]);
    });
    await pool.query("INSERT INTO firings VALUES ($1, $2)", [firing, INSTANCE]);
  }
}

class Application {}

// These calls are what TypeScript makes of `@Cron(...)` and `@Module(...)`.
Reflect.decorate(
  [Cron(`*/${seconds} * * * * *`)],
  Reports.prototype,
  "report",
  Object.getOwnPropertyDescriptor(Reports.prototype, "report"),
);
Reflect.decorate([Module({ imports: [ScheduleModule.forRoot()], providers: [Reports] })], Application);

await NestFactory.createApplicationContext(Application);
console.log(`${INSTANCE} is ready`);
