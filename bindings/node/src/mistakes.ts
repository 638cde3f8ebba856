// Warns of calls that are valid, but probably make different requests count as one, or repeat a write. The engine has the
// checks and the texts, and gives each warning once for each place.

import { log } from "./log";
import { type Reply, Request } from "./message";
import { invoke, NO_HANDLE } from "./native";

type AnyFunction = (...args: never[]) => unknown;
/** What the text of a warning mentions, by name. */
type Details = Readonly<Record<string, string>>;

/** What a template makes of an object. */
const OBJECT_AS_TEXT = "[object *]";

/**
 * `mistake` is a name in the engine's catalogue, and `place` is never shown.
 * @internal
 */
export function warnOnce(mistake: string, place: string, details: Details): void {
  const entries = Object.entries(details);
  const request = new Request().text(mistake).text(place).number(entries.length);
  for (const [name, value] of entries) {
    request.text(name).text(value);
  }
  const text = invoke("warning", NO_HANDLE, request).text();
  if (text !== "") {
    log("warn", text);
  }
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

  warnOfOtherConnection(): void {
    this.#warn("other-connection", "send it on tx, the work's second argument");
  }

  warnOfLeftover(): void {
    this.#warn("leftover-work", "give its lock that work's tx as db");
  }

  #warn(mistake: string, advice: string): void {
    const caller = locate(this.#call);
    warnOnce(mistake, `${caller.at ?? ""} ${identify(this.#work)}`, { function: nameOf(this.#work), advice, ...caller });
  }
}

/** Writes what `mistakes::check` reads. `absent` has the words that a template makes of an absent value. */
function describeCheck(text: string, work: AnyFunction, absent: string): Request {
  return new Request().text(text).text(identify(work)).text(nameOf(work)).text(absent).text(OBJECT_AS_TEXT);
}

function warnOfFindings(findings: Reply): void {
  for (let left = findings.number(); left > 0; left--) {
    const [mistake, place] = [findings.text(), findings.text()];
    const details = Object.fromEntries(findings.list(() => [findings.text(), findings.text()] as const));
    warnOnce(mistake, place, { ...details, ...locate(new Error()) });
  }
}

/**
 * With the id of a client, this also warns if that has lately used the key for another function.
 * @internal
 */
export function checkKey(key: string, work: AnyFunction, client = NO_HANDLE): void {
  warnOfFindings(invoke("checkKey", client, describeCheck(key, work, "undefined null NaN")));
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
export function checkFingerprint(fingerprint: string | undefined, work: AnyFunction): void {
  warnOfFindings(invoke("checkFingerprint", NO_HANDLE, describeCheck(fingerprint ?? "undefined", work, "undefined")));
}
