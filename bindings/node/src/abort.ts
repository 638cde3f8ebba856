// Listens to callers' signals. Each signal has one listener, because Node warns of a leak from the eleventh on.

interface Listening {
  readonly callbacks: Set<() => void>;
  readonly listener: () => void;
}

/** A longer timer would fire at once. */
export const MAX_TIMER_MILLIS = 2 ** 31 - 1;

const listening = new WeakMap<AbortSignal, Listening>();

function listen(signal: AbortSignal): Listening {
  const callbacks = new Set<() => void>();
  const listener = (): void => {
    for (const callback of callbacks) {
      callback();
    }
  };
  signal.addEventListener("abort", listener);
  const entry = { callbacks, listener };
  listening.set(signal, entry);
  return entry;
}

/** Calls `callback` when the signal aborts, or now if it has. Returns a function that stops listening. */
export function onAbort(signal: AbortSignal, callback: () => void): (() => void) | undefined {
  if (signal.aborted) {
    callback();
    return undefined;
  }
  const { callbacks, listener } = listening.get(signal) ?? listen(signal);
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) {
      signal.removeEventListener("abort", listener);
      listening.delete(signal);
    }
  };
}

/** Aborts `controller` when one of the signals aborts. Returns a function that ends this. */
export function follow(controller: AbortController, signals: readonly (AbortSignal | undefined)[]): () => void {
  const stops = signals.map((signal) => {
    const abort = (): void => {
      controller.abort(signal?.reason);
    };
    return signal && onAbort(signal, abort);
  });
  return () => {
    stops.forEach((stop) => stop?.());
  };
}

/** Settles as `promise` does, or rejects with a signal's reason if that aborts first. */
export async function unlessAborted<T>(promise: Promise<T>, ...signals: (AbortSignal | undefined)[]): Promise<T> {
  let stops: ((() => void) | undefined)[] = [];
  try {
    return await new Promise<T>((resolve, reject) => {
      promise.then(resolve, reject);
      stops = signals.map((signal) => {
        const abort = (): void => {
          reject(signal?.reason as Error);
        };
        return signal && onAbort(signal, abort);
      });
    });
  } finally {
    stops.forEach((stop) => stop?.());
  }
}
