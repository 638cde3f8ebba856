// Runs the engine's operations. One that may wait returns the number of a call, which is polled whenever it is woken.

import { MessageChannel, type MessagePort } from "node:worker_threads";

import { onAbort } from "./abort";
import { loadAddon, type NativeWorker } from "./addon";
import { inModuleContext } from "./context";
import { readError } from "./errors";
import { Reply, type Request } from "./message";

/** The names in the table of `native/lib.rs`. */
export type Operation =
  | "checkUrl"
  | "parseDuration"
  | "nameWeekdays"
  | "connect"
  | "namespace"
  | "close"
  | "forgetClient"
  | "clientStopped"
  | "flushBeforeExit"
  | "newPasswordSource"
  | "answerPassword"
  | "inspect"
  | "reset"
  | "readCounters"
  | "newScope"
  | "forgetScope"
  | "acquire"
  | "check"
  | "confirmLease"
  | "lost"
  | "release"
  | "releaseAfterWork"
  | "discard"
  | "beginJob"
  | "beginJobIn"
  | "beginJobAfter"
  | "setFailureReason"
  | "endJob"
  | "hurryJobEnd"
  | "forgetJob"
  | "newSchedule"
  | "checkSchedule"
  | "afterGrace"
  | "nextRun"
  | "stopSchedule"
  | "beginIdempotent"
  | "beginIdempotentIn"
  | "newLookupTransaction"
  | "continueLookup"
  | "endLookup"
  | "endIdempotent"
  | "forgetIdempotent"
  | "campaign"
  | "leader"
  | "checkTerm"
  | "termEnding"
  | "watchStalls"
  | "resign"
  | "poll"
  | "cancel"
  | "takeWoken"
  | "setLogLevel"
  | "listenToLog"
  | "stopListeningToLog"
  | "takeLogRecords"
  | "newTransaction"
  | "nestTransaction"
  | "newSweep"
  | "newForget"
  | "setSchema"
  | "hasSnapshot"
  | "connectionWait"
  | "refuseConnection"
  | "startPhase"
  | "resumePhase"
  | "awaitPhase"
  | "endTransaction"
  | "databaseSql"
  | "newKeptLocks"
  | "freeKeptLocks"
  | "enterBlock"
  | "waitLimit"
  | "blockAcquired"
  | "adoptLease"
  | "leasesOfBlock"
  | "keepBlock"
  | "leaveBlock"
  | "endKeeping"
  | "isBehindOwnFence"
  | "refuseOtherConnection"
  | "sqlEffects"
  | "savepointSql"
  | "isForever"
  | "connectionWaitWithoutLease"
  | "report"
  | "checkKey"
  | "checkFingerprint";

export const NO_HANDLE = 0;
const NO_BYTES = new Uint8Array();
const POOL_BYTES = 65_536;
/** Most replies fit into this much. */
const MIN_FREE_BYTES = 1024;

interface Engine {
  readonly worker: NativeWorker;
  readonly indexes: ReadonlyMap<string, number>;
}

let engine: Engine | undefined;
/** Keeps the event loop alive while it is referenced. Unlike a timer, a test's fake clock leaves it alone. */
let port: MessagePort | undefined;
/** The number of calls that keep the event loop alive. */
let awaited = 0;
/** Replies are written here one after another. A full pool is replaced, because its replies may not have been read. */
let pool = Buffer.alloc(0);
let poolOffset = 0;

/** What to do when a handle is woken. */
const listeners = new Map<number, () => void>();

function startEngine(): Engine {
  const addon = loadAddon();
  const indexes = new Map(addon.operations().map((name, index) => [name, index]));
  return { worker: new addon.NativeWorker(), indexes };
}

function dispatch(): void {
  for (const handle of invoke("takeWoken").list((reply) => reply.number())) {
    listeners.get(handle)?.();
  }
}

/**
 * Calls `listener` whenever the handle is woken. Returns a function that ends this, and tells whether it had not ended.
 * Without listeners, the engine refers to nothing here, so a test runner can collect the module's context.
 */
export function listen(handle: number, listener: () => void): () => boolean {
  const { worker } = (engine ??= inModuleContext(startEngine));
  if (listeners.size === 0) {
    inModuleContext(() => {
      worker.listen(dispatch);
    });
  }
  listeners.set(handle, listener);
  return () => {
    const wasListening = listeners.delete(handle);
    if (wasListening && listeners.size === 0) {
      worker.stopListening();
      closeIdlePort();
    }
    return wasListening;
  };
}

function closeIdlePort(): void {
  if (awaited === 0 && listeners.size === 0) {
    port?.close();
    port = undefined;
  }
}

function send(operation: Operation, handle: number, request?: Request): Reply | undefined {
  engine ??= inModuleContext(startEngine);
  if (pool.length - poolOffset < MIN_FREE_BYTES) {
    pool = Buffer.alloc(POOL_BYTES);
    poolOffset = 0;
  }
  const index = engine.indexes.get(operation) ?? -1;
  const start = poolOffset;
  const written = engine.worker.invoke(index, handle, request?.bytes ?? NO_BYTES, pool, start);
  if (typeof written !== "number") {
    return new Reply(written, 0);
  }
  poolOffset += written;
  return written === 0 ? undefined : new Reply(pool, start);
}

function succeeded(reply: Reply | undefined): Reply {
  if (reply === undefined) {
    throw new Error("an operation has no result; this is a bug in Leasehold");
  }
  if (reply.isError) {
    throw readError(reply);
  }
  return reply;
}

/** Runs an operation that does not wait. */
export function invoke(operation: Operation, handle = NO_HANDLE, request?: Request): Reply {
  return succeeded(send(operation, handle, request));
}

function countAwaited(change: 1 | -1): void {
  awaited += change;
  if (awaited === 0) {
    port?.unref();
    closeIdlePort();
  } else if (awaited === change) {
    port ??= inModuleContext(() => new MessageChannel().port1);
    port.ref();
  }
}

/** Keeps the event loop alive until the returned function is first called. */
export function keepAlive(): () => void {
  let isKept = true;
  countAwaited(1);
  return () => {
    if (isKept) {
      isKept = false;
      countAwaited(-1);
    }
  };
}

/**
 * Polls a call until it has a reply, which may be an error, and passes that on. Returns a function that cancels the call,
 * and tells whether it was still pending.
 */
export function watch(handle: number, keepsAlive: boolean, onReply: (reply: Reply) => void): () => boolean {
  const stop = (): boolean => {
    const wasPending = stopListening();
    if (wasPending && keepsAlive) {
      countAwaited(-1);
    }
    return wasPending;
  };
  const poll = (): void => {
    const reply = send("poll", handle);
    if (reply !== undefined) {
      stop();
      onReply(reply);
    }
  };
  const stopListening = listen(handle, poll);
  if (keepsAlive) {
    countAwaited(1);
  }
  poll();
  return () => {
    const wasPending = stop();
    if (wasPending) {
      invoke("cancel", handle);
    }
    return wasPending;
  };
}

/** Waits for the result of a call. The signal cancels it, unless the result has arrived. */
export async function settle(handle: number, signal?: AbortSignal): Promise<Reply> {
  let stopListening: (() => void) | undefined;
  const reply = await new Promise<Reply | undefined>((resolve) => {
    const cancel = watch(handle, true, resolve);
    const abort = (): void => {
      if (cancel()) {
        resolve(undefined);
      }
    };
    stopListening = signal && onAbort(signal, abort);
  });
  stopListening?.();
  if (reply === undefined) {
    signal?.throwIfAborted();
  }
  // The error is made here, so that its stack shows the caller.
  return succeeded(reply);
}

/** Runs an operation that may wait. */
export async function call(
  operation: Operation,
  handle: number,
  request?: Request,
  signal?: AbortSignal,
): Promise<Reply> {
  signal?.throwIfAborted();
  return await settle(invoke(operation, handle, request).number(), signal);
}
