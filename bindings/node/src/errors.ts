// The classes of errors, and how a reply describes them. `convert.rs` in `bindings/native` writes those replies.

import { type Holder, readHolder } from "./info";
import type { Reply } from "./message";

/** What a test may give any error that it makes. Each class has a default code. */
export interface LeaseholdErrorOptions {
  code?: string | undefined;
  hint?: string | undefined;
  cause?: unknown;
}

/**
 * The base class of Leasehold's errors. An argument of the wrong type or form is a `TypeError` instead.
 *
 * A mock can make each error, as in `new BusyError("busy", { lockName: "order:17" })`.
 */
export class LeaseholdError extends Error {
  /** @internal */
  static readonly defaultCode: string = "LH0999";
  override readonly name: string = "LeaseholdError";
  /** A stable code such as `LH0011`, which `leasehold explain` describes. */
  readonly code: string;
  /** What to do about the error. The message ends with it. */
  readonly hint: string | undefined;

  constructor(message = "", options: LeaseholdErrorOptions = {}) {
    const { code, hint, ...rest } = options;
    super(hint && !message.endsWith(hint) ? `${message} (hint: ${hint})` : message, rest);
    this.code = code ?? new.target.defaultCode;
    this.hint = hint === "" ? undefined : hint;
  }
}

/** A lock is held or in cooldown (`LH0011`), or was for the whole wait (`LH0012`). */
export class BusyError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0011";
  override readonly name: string = "BusyError";
  /** The busy lock's name, without the namespace. Work that takes other locks may pass on their errors. */
  readonly lockName: string;
  /** The holder, if there is one and it is known. */
  readonly holder: Holder | undefined;
  /** The time until the lock's cooldown ends, in milliseconds, if it has one. */
  readonly cooldown: number | undefined;

  constructor(
    message?: string,
    options: LeaseholdErrorOptions & Partial<Pick<BusyError, "lockName" | "holder" | "cooldown">> = {},
  ) {
    super(message, options);
    this.lockName = options.lockName ?? "";
    this.holder = options.holder;
    this.cooldown = options.cooldown;
  }
}

/**
 * Returns the same error with another hint.
 * @internal
 */
export function withHint({ message, code, hint: old, lockName, holder, cooldown }: BusyError, hint: string): BusyError {
  return new BusyError(message.replace(` (hint: ${old ?? ""})`, ""), { code, hint, lockName, holder, cooldown });
}

/**
 * Replaces the engine's name for a busy lock, which has the namespace.
 * @internal
 */
export function nameLock(error: BusyError, lockName: string): void {
  Object.assign(error, { lockName });
}

/** Why a lease has ended. Later releases may add reasons. */
export type LostReason = "expired" | "broken" | "superseded" | "store_forgot" | "held_too_long" | "released";

const LOSS_HINTS: Partial<Record<LostReason, string>> = {
  held_too_long: "the work outlasted maxHold, or the atMost of a job or call; raise that limit, or shorten the work",
  released: "await everything that needs the lock before the function that holds it returns",
};

/** The lease has ended, so another process may hold the lock. If the work threw another error, that is the `cause`. */
export class LeaseLostError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0031";
  override readonly name: string = "LeaseLostError";
  readonly reason: LostReason;

  constructor(message?: string, options: LeaseholdErrorOptions & Partial<Pick<LeaseLostError, "reason">> = {}) {
    super(message, options);
    this.reason = options.reason ?? "expired";
  }
}

/** The store cannot be reached, or has refused the request. */
export class StoreError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0101";
  override readonly name: string = "StoreError";
  /** Whether the same call may succeed later. */
  readonly isRetryable: boolean;
  /** Whether the request may have taken effect. Leasehold releases a lock that may have been granted. */
  readonly isOutcomeUnknown: boolean;

  constructor(
    message?: string,
    options: LeaseholdErrorOptions & Partial<Pick<StoreError, "isRetryable" | "isOutcomeUnknown">> = {},
  ) {
    super(message, options);
    this.isRetryable = options.isRetryable ?? true;
    this.isOutcomeUnknown = options.isOutcomeUnknown ?? false;
  }
}

/** A URL, name or option is invalid, the store does not support it, or the client is closed. */
export class ConfigError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0080";
  override readonly name: string = "ConfigError";
}

/** An idempotency key was used before with another fingerprint. */
export class FingerprintMismatchError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0071";
  override readonly name: string = "FingerprintMismatchError";
}

/** The work of an idempotency key is done, but its result was not stored. */
export class ResultUnavailableError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0072";
  override readonly name: string = "ResultUnavailableError";
}

/** The database has seen a later holder of the lock, so the work was not committed. */
export class StaleTokenError extends LeaseholdError {
  /** @internal */
  static override readonly defaultCode = "LH0061";
  override readonly name: string = "StaleTokenError";
}

/**
 * Returns the error for a use of `db` that cannot work.
 * @internal
 */
export function databaseError(message: string, hint: string): ConfigError {
  return new ConfigError(message, { code: "LH0062", hint });
}

const WITHOUT_DETAILS: Readonly<Record<string, typeof LeaseholdError>> = {
  config: ConfigError,
  unsupported: ConfigError,
  fingerprint: FingerprintMismatchError,
  no_result: ResultUnavailableError,
  stale_token: StaleTokenError,
};

/** The engine knows only the ways to put a password into a URL. */
function withPasswordOption(hint: string): string {
  return /\bpassword_file=|user and password/.test(hint) ? `${hint}; or use the option password of connect()` : hint;
}

/** @internal */
export function readError(reply: Reply): LeaseholdError {
  const kind = reply.text();
  const code = reply.text();
  const message = reply.text();
  const hint = reply.text();
  switch (kind) {
    case "busy":
    case "timed_out": {
      const details = { holder: reply.list(readHolder)[0], cooldown: reply.duration(), lockName: reply.text() };
      return new BusyError(message, { code, hint, ...details });
    }
    case "lost": {
      const reason = reply.text() as LostReason;
      return new LeaseLostError(message, { code, hint: LOSS_HINTS[reason] ?? hint, reason });
    }
    case "store": {
      const details = { isRetryable: reply.flag(), isOutcomeUnknown: reply.flag() };
      return new StoreError(message, { code, hint: withPasswordOption(hint), ...details });
    }
    default:
      return new (WITHOUT_DETAILS[kind] ?? LeaseholdError)(message, { code, hint });
  }
}
