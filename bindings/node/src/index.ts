// The package's public API.

/// <reference lib="esnext.disposable" preserve="true" />

export type { Adapter, AdapterResult, AdapterStatement } from "./adapter";
export { Client, type CloseOptions, connect, type ConnectOptions } from "./client";
export {
  type AdapterOptions,
  type Database,
  type DatabaseOptions,
  type DatabaseWork,
  doneTable,
  fenceTable,
  type JoinOptions,
  type TransactionOf,
} from "./database";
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
export type { AcquireOptions, DatabaseLock, Lock, LockBusy, LockOptions, LockOutcome, ReadWriteLock } from "./lock";
export { type Logger, setLogger } from "./log";
export { fromDrizzle } from "./orms/drizzle";
export { fromKnex } from "./orms/knex";
export { fromKysely } from "./orms/kysely";
export { fromPrisma } from "./orms/prisma";
export { fromTypeOrm } from "./orms/typeorm";
export type { Dialect } from "./pool";
export type { LockScope } from "./reentrant";
export type { Schedule } from "./schedule";
export { sweep } from "./transaction";
