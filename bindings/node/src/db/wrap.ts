// Replaces a method of one object of a driver or an ORM.

/**
 * Runs instead of a method. `proceed` calls the original, with the same arguments unless it is given others.
 * @internal
 */
export type Wrapper = (args: unknown[], proceed: (args?: unknown[]) => unknown) => unknown;

/**
 * Does nothing if the object has no such method.
 * @internal
 */
export function wrap(target: object, name: string, wrapper: Wrapper): void {
  const original: unknown = Reflect.get(target, name);
  if (typeof original !== "function") {
    return;
  }
  const value = function (this: unknown, ...args: unknown[]): unknown {
    return wrapper(args, (given = args) => Reflect.apply(original, this, given));
  };
  Reflect.defineProperty(target, name, { value, writable: true, configurable: true });
}
