// A client's place in the engine, which its first call opens.

import { basename } from "node:path";

import { type Context, currentContext, inModuleContext } from "./context";
import { BusyError, nameLock } from "./errors";
import { text } from "./input";
import { listenToLog } from "./log";
import { type Reply, Request } from "./message";
import { call, invoke, listen, NO_HANDLE, type Operation, watch } from "./native";

export type PasswordCallback = () => string | PromiseLike<string>;

export interface Settings {
  readonly url: string | undefined;
  readonly namespace?: string;
  readonly timeout?: number;
  readonly circuitBreaker?: number;
  readonly user?: string;
  readonly password?: string | PasswordCallback;
  readonly strict?: boolean;
}

/** Leaves `strict` to `LEASEHOLD_STRICT`. */
const STRICT_UNSET = -1;

/** Gives up the clients that the program can no longer reach, as after a hot reload. Their leases keep them open. */
const unreachable = new FinalizationRegistry<number>((handle) => invoke("forgetClient", handle));

async function answerPassword(source: number, callback: PasswordCallback): Promise<void> {
  const answer = new Request();
  try {
    const password = text(await callback(), "the password");
    answer.flag(true).text(password);
  } catch (error) {
    answer.flag(false).text(error instanceof Error ? error.message : "the callback has failed");
  }
  invoke("answerPassword", source, answer);
}

/** Writes `process.env`. Under Bun, in Jest and in a worker, the engine cannot see what the program has set there. */
function describeVariables(): Request {
  const variables: [string, unknown][] = Object.entries(process.env).filter(([, value]) => value !== undefined);
  const request = new Request().number(variables.length);
  for (const [name, value] of variables) {
    request.text(name).text(String(value));
  }
  return request;
}

/** A client that the engine has opened. */
interface Opened {
  readonly handle: number;
  readonly namespace: string;
  readonly isStrict: boolean;
  /** Stops listening for the client. It is also called when the client's thread ends. */
  readonly forget: () => void;
}

/** `inContext` is for the password's callback. */
async function open(settings: Settings, inContext: Context): Promise<Opened> {
  const { url, namespace, timeout, circuitBreaker, user, password, strict } = settings;
  const request = describeVariables()
    .text(url)
    .text(namespace)
    .duration(timeout)
    .text(basename(process.argv[1] ?? "node"));
  request.text(user).text(typeof password === "string" ? password : undefined);
  // The JVM's trust store, its two warnings and its metrics do not apply.
  request.text(undefined).text(undefined).text(undefined).flag(false);
  // The client keeps the counters of `metrics()`.
  request.flag(true);
  request.duration(circuitBreaker).number(strict === undefined ? STRICT_UNSET : Number(strict));
  const stops: (() => unknown)[] = [listenToLog()];
  const forget = (): void => {
    stops.splice(0).forEach((stop) => stop());
  };
  let source = NO_HANDLE;
  if (typeof password === "function") {
    source = invoke("newPasswordSource").number();
    stops.push(listen(source, () => void inContext(() => answerPassword(source, password))));
  }
  try {
    const reply = await call("connect", source, request);
    // The store's name comes first.
    reply.text();
    const handle = reply.number();
    const isStrict = reply.flag();
    stops.push(watch(invoke("clientStopped", handle).number(), false, forget));
    return { handle, namespace: invoke("namespace", handle).text(), isStrict, forget };
  } catch (error) {
    forget();
    throw error;
  }
}

interface Stoppable {
  stop(): Promise<void>;
}

let lastId = 0;

export class Connection {
  /** Tells clients apart, also before they are open. */
  readonly id = ++lastId;
  readonly #settings: Settings;
  readonly #inContext: Context;
  readonly #schedules = new Set<Stoppable>();
  #isClosing = false;
  /** Its handle is `NO_HANDLE` if the client was closed before its first call. */
  #opened: Opened | undefined;
  #opening: Promise<number> | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#inContext = typeof settings.password === "function" ? currentContext() : inModuleContext;
  }

  /** The client's handle, or `NO_HANDLE` until it has been opened. */
  get currentHandle(): number {
    return this.#opened?.handle ?? NO_HANDLE;
  }

  /** `LEASEHOLD_STRICT` counts once the client has been opened. */
  get isStrict(): boolean {
    return this.#opened?.isStrict ?? this.#settings.strict ?? false;
  }

  /** Returns the client's handle. If opening fails, the next call tries again. */
  async handle(): Promise<number> {
    if (this.#opened !== undefined) {
      return this.#opened.handle;
    }
    this.#opening ??= this.#open();
    return await this.#opening;
  }

  async call(operation: Operation, request: Request, signal?: AbortSignal): Promise<Reply> {
    signal?.throwIfAborted();
    return await this.callOn(operation, this.#opened?.handle ?? (await this.handle()), request, signal);
  }

  /** Like `call`, for another object of this client. */
  async callOn(operation: Operation, handle: number, request?: Request, signal?: AbortSignal): Promise<Reply> {
    try {
      return await call(operation, handle, request, signal);
    } catch (error) {
      const namespace = this.#opened?.namespace;
      if (error instanceof BusyError && namespace) {
        nameLock(error, error.lockName.slice(namespace.length + 1));
      }
      throw error;
    }
  }

  /** Has a schedule stopped by `close`, unless it has ended by then. */
  addSchedule(schedule: Stoppable, ended: Promise<void>): void {
    this.#schedules.add(schedule);
    void ended.then(() => this.#schedules.delete(schedule));
    if (this.#isClosing) {
      void schedule.stop();
    }
  }

  async close(drains: boolean): Promise<void> {
    this.#isClosing = true;
    const stopped = Array.from(this.#schedules, (schedule) => schedule.stop());
    if (drains) {
      await Promise.all(stopped);
    }
    if (this.#opening !== undefined) {
      // The call that opens the client reports its failure.
      await this.#opening.catch(() => undefined);
    }
    this.#opened ??= { handle: NO_HANDLE, namespace: "", isStrict: false, forget: (): void => undefined };
    const { handle, forget } = this.#opened;
    if (handle !== NO_HANDLE && (await call("close", handle)).flag()) {
      forget();
    }
  }

  async #open(): Promise<number> {
    try {
      this.#opened = await open(this.#settings, this.#inContext);
      unreachable.register(this, this.#opened.handle);
      return this.#opened.handle;
    } finally {
      this.#opening = undefined;
    }
  }
}
