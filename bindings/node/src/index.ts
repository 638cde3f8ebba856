// The package's public API.

/// <reference lib="esnext.disposable" preserve="true" />

export { Client, type CloseOptions, connect, type ConnectOptions } from "./client";
export type { Adapter, AdapterResult, AdapterStatement } from "./db/adapter";
export {
  type AdapterOptions,
  type Database,
  type DatabaseOptions,
  type DatabaseWork,
  doneTable,
  fenceTable,
  type JoinOptions,
  type TransactionOf,
  type WithoutDb,
} from "./db/database";
export { fromDrizzle } from "./db/orms/drizzle";
export { fromKnex } from "./db/orms/knex";
export { fromKysely } from "./db/orms/kysely";
export { fromPrisma } from "./db/orms/prisma";
export { fromTypeOrm } from "./db/orms/typeorm";
export type { Dialect } from "./db/pool";
export { sweep } from "./db/transaction";
export type { Election, ElectionOptions } from "./election";
export {
  BusyError,
  ConfigError,
  FingerprintMismatchError,
  LeaseholdError,
  type LeaseholdErrorOptions,
  LeaseLostError,
  type LostReason,
  ResultUnavailableError,
  StaleTokenError,
  StoreError,
} from "./errors";
export type { AcquiredUnprotected, FailOpenLock, Unprotected } from "./fail-open";
export type { DatabaseCall, IdempotentCall, IdempotentOptions } from "./idempotent";
export type { Holder, Snapshot } from "./info";
export type { Duration, Work } from "./input";
export type { DatabaseJob, Job, JobOptions, JobOutcome, Ran, RunOptions, ScheduleOptions, Skipped } from "./job";
export type { JobRun } from "./job-run";
export type { AcquiredLease, Lease } from "./lease";
export type { DatabaseLock, Lock, ReadWriteLock } from "./lock";
export type { AcquireOptions, LockBusy, LockOptions, LockOutcome } from "./lock-options";
export { type Logger, setLogger } from "./log";
export type { Metric } from "./metrics";
export type { LockScope } from "./reentrant";
export type { Json } from "./result";
export type { Schedule } from "./schedule";
