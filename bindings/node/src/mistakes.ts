// Reports calls that are valid, but probably give a wrong result. The engine has the checks and the texts, and decides
// between a warning, which each place gets once, and the error of `strict`.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Connection } from "./connection";
import { currentWork, type WorkInContext } from "./db/work-context";
import { log } from "./log";
import { type Reply, Request } from "./message";
import { invoke, NO_HANDLE } from "./native";

type AnyFunction = (...args: never[]) => unknown;
/** What the text of a warning mentions, by name. */
type Details = Readonly<Record<string, string>>;

/** @internal */
export interface Finding {
  /** A name in the engine's catalogue. */
  readonly mistake: string;
  /** What gets the warning only once. It is never shown. */
  readonly place?: string;
  readonly details: Details;
}

/** One run of the work of a call or job without `db`. */
interface WorkWithoutDb {
  /** The work with `db` that has called it. */
  readonly enclosing: WorkInContext | undefined;
  isRunning: boolean;
}

/** What a template makes of an object. */
const OBJECT_AS_TEXT = "[object *]";

const withoutDb = new AsyncLocalStorage<WorkWithoutDb>();
/** While the storage is enabled, it slows down every promise of the process. */
let runningWithoutDb = 0;

/**
 * Runs the work of a call or job without `db`. `strict` throws nothing in it, because the retry would repeat its effects.
 * @internal
 */
export function runWithoutDb<T>(client: Connection, work: () => T | PromiseLike<T>): T | PromiseLike<T> {
  return client.isStrict ? trackWithoutDb(work) : work();
}

async function trackWithoutDb<T>(work: () => T | PromiseLike<T>): Promise<T> {
  const run = { enclosing: currentWork(), isRunning: true };
  runningWithoutDb++;
  try {
    return await withoutDb.run(run, async () => await work());
  } finally {
    run.isRunning = false;
    if (--runningWithoutDb === 0) {
      withoutDb.disable();
    }
  }
}

function send({ mistake, place, details }: Finding, moment: "before" | "during" | "after", isStrict: boolean): void {
  const run = withoutDb.getStore();
  const wouldRepeat = run !== undefined && run.isRunning && run.enclosing === currentWork();
  const entries = Object.entries(details);
  const request = new Request().text(mistake).text(place).number(entries.length);
  for (const [name, value] of entries) {
    request.text(name).text(value);
  }
  const transactions = currentWork()?.openTransactions() ?? [];
  request.text(moment).flag(isStrict).flag(wouldRepeat).number(transactions.length);
  transactions.forEach((transaction) => request.number(transaction));
  const text = invoke("report", NO_HANDLE, request).text();
  if (text !== "") {
    log("warn", text);
  }
}

/**
 * Reports a mistake of a call whose work has not begun. Under `strict`, it throws. The client must be open.
 * @internal
 */
export function reportBefore(client: Connection, finding: Finding): void {
  send(finding, "before", client.isStrict);
}

/**
 * Reports a mistake of the calling work with `db`. Under `strict`, it throws, and that work can no longer commit.
 * @internal
 */
export function reportDuring(finding: Finding): void {
  send(finding, "during", false);
}

/**
 * Reports a mistake that an error could no longer undo.
 * @internal
 */
export function reportAfter(finding: Finding): void {
  send(finding, "after", false);
}

/** Each request makes a new closure, so a function is known by its source. */
function identify(work: AnyFunction): string {
  return `${work.name} ${Function.prototype.toString.call(work)}`;
}

function nameOf(work: AnyFunction): string {
  return work.name || "the work";
}

/** Returns the place in the application at which a call was made, if the stack shows it. */
function locate(call: Error): Details {
  const frames = (call.stack ?? "").split("\n").slice(1);
  const caller = frames.find((frame) => !frame.includes(__dirname));
  return caller === undefined ? {} : { at: caller.trim().replace(/^at /, "") };
}

/**
 * The place in the application at which work with `db` was started.
 * @internal
 */
export class CallSite {
  readonly #work: AnyFunction;
  readonly #call = new Error();

  constructor(work: AnyFunction) {
    this.#work = work;
  }

  /** Describes a mistake of this work. */
  finding(mistake: string, details: Details): Finding {
    const caller = locate(this.#call);
    const place = `${caller.at ?? ""} ${identify(this.#work)}`;
    return { mistake, place, details: { function: nameOf(this.#work), ...details, ...caller } };
  }
}

/** Writes what `mistakes::check` reads. `absent` has the words that a template makes of an absent value. */
function describeCheck(text: string, work: AnyFunction, absent: string): Request {
  return new Request().text(text).text(identify(work)).text(nameOf(work)).text(absent).text(OBJECT_AS_TEXT);
}

function readFindings(reply: Reply): Finding[] {
  const findings = reply.list(() => ({
    mistake: reply.text(),
    place: reply.text(),
    details: Object.fromEntries(reply.list(() => [reply.text(), reply.text()] as const)),
  }));
  if (findings.length === 0) {
    return findings;
  }
  const caller = locate(new Error());
  return findings.map((finding) => ({ ...finding, details: { ...finding.details, ...caller } }));
}

/**
 * With the id of a client, this also finds another function for which that has lately used the key.
 * @internal
 */
export function checkKey(key: string, work: AnyFunction, client = NO_HANDLE): Finding[] {
  return readFindings(invoke("checkKey", client, describeCheck(key, work, "undefined null NaN")));
}

/**
 * Lets any function of this client use the key.
 * @internal
 */
export function forgetKey(key: string, client: number): void {
  invoke("forgetKey", client, new Request().text(key));
}

/**
 * Checks a `fingerprint` option that was passed, even if as `undefined`.
 * @internal
 */
export function checkFingerprint(fingerprint: string | undefined, work: AnyFunction): Finding[] {
  const request = describeCheck(fingerprint ?? "undefined", work, "undefined");
  return readFindings(invoke("checkFingerprint", NO_HANDLE, request));
}

/**
 * Like `reportBefore`, for a client that may not be open yet, and so has not read `LEASEHOLD_STRICT`.
 * @internal
 */
export async function openAndReport(client: Connection, findings: readonly Finding[]): Promise<void> {
  await client.handle();
  for (const finding of findings) {
    reportBefore(client, finding);
  }
}
