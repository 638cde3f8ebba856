// Describes the error of a job for its record, without the message, which may contain secrets.

import { constants } from "node:os";

import { LeaseLostError, StaleTokenError } from "./errors";

/** The classes that say little by themselves. A failed `fetch` and a mistyped property are both a `TypeError`. */
const GENERIC = new Set(["Error", "AggregateError", "RangeError", "ReferenceError", "SyntaxError", "TypeError"]);
/** Node's own codes, besides those of the system. Any other `code` may be an application's data. */
const NODE_CODE = /^(ENOTFOUND|(ERR|UND_ERR|EAI)_[A-Z_]{1,40})$/;
/** A line of a stack trace, with the name of its file and its line number. */
const FRAME = /^ {4}at .*[/\\]([\w.-]{1,60}\.[cm]?[jt]sx?:\d+):\d+\)?$/;

function classOf(error: unknown): string {
  const { name, constructor } = Object(error) as { name?: unknown; constructor?: { name: string } };
  return typeof name === "string" && name !== "Error" ? name : (constructor?.name ?? "Error");
}

function codeOf(error: unknown): string | undefined {
  const { code } = Object(error) as { code?: unknown };
  return typeof code === "string" && (Object.hasOwn(constants.errno, code) || NODE_CODE.test(code)) ? code : undefined;
}

/** Returns the innermost place in the application's own files, such as `report.js:12`. */
function placeOf(error: unknown): string | undefined {
  const { message, stack } = Object(error) as { message?: unknown; stack?: unknown };
  if (typeof message !== "string" || typeof stack !== "string" || !stack.includes(message)) {
    return undefined;
  }
  // A message may have lines that look like frames.
  const frames = stack.slice(stack.indexOf(message) + message.length).split("\n");
  const own = frames.filter((frame) => !frame.includes("node_modules") && !frame.includes(__dirname));
  return own.map((frame) => FRAME.exec(frame)?.[1]).find((place) => place !== undefined);
}

/**
 * Names an error by its class. A generic one also gets its code and place: `TypeError ECONNREFUSED at report.js:12`.
 * @internal
 */
export function describeFailure(error: unknown): string {
  const name = classOf(error);
  if (!GENERIC.has(name)) {
    return name;
  }
  const code = codeOf(error) ?? codeOf((error as { cause?: unknown }).cause);
  const place = placeOf(error);
  return [name, code, place && `at ${place}`].filter(Boolean).join(" ");
}

/**
 * Returns whether work may have thrown this because a check, a fence or its signal told it of a loss.
 * @internal
 */
export function isCausedByLoss(error: unknown): boolean {
  const seen = new Set<unknown>();
  for (let cause = error; cause instanceof Object && !seen.has(cause); cause = (cause as Error).cause) {
    if (cause instanceof LeaseLostError || cause instanceof StaleTokenError || classOf(cause) === "AbortError") {
      return true;
    }
    seen.add(cause);
  }
  return false;
}
