// Replaces a method of one object of a driver or an ORM, and refuses a version that lacks one.

import { refuse } from "../mistakes";

/**
 * Runs instead of a method of `self`. `proceed` calls the original, with the same arguments unless it is given others.
 * @internal
 */
export type Wrapper = (args: unknown[], proceed: (args?: unknown[]) => unknown, self: unknown) => unknown;

/**
 * Does nothing if the object has no such method.
 * @internal
 */
export function wrapIfPresent(target: object, name: string, wrapper: Wrapper): void {
  const original: unknown = Reflect.get(target, name);
  if (typeof original !== "function") {
    return;
  }
  const value = function (this: unknown, ...args: unknown[]): unknown {
    return wrapper(args, (given = args) => Reflect.apply(original, this, given), this);
  };
  Reflect.defineProperty(target, name, { value, writable: true, configurable: true });
}

const patchesByCore = new WeakMap<object, Patches>();

/**
 * What the guards need from the internals of one ORM's objects.
 * @internal
 */
export class Patches {
  readonly #framework: string;
  readonly #missing = new Set<string>();

  private constructor(framework: string) {
    this.#framework = framework;
  }

  /** `core` is what all objects of the ORM that use the same connections have in common. */
  static of(framework: string, core: object): Patches {
    const patches = patchesByCore.get(core) ?? new Patches(framework);
    patchesByCore.set(core, patches);
    return patches;
  }

  /** Notes a member that this version of the ORM lacks. */
  require(target: object, name: string): void {
    if (Reflect.get(target, name) === undefined) {
      this.#missing.add(name);
    }
  }

  wrap(target: object, name: string, wrapper: Wrapper): void {
    this.require(target, name);
    wrapIfPresent(target, name, wrapper);
  }

  /** The caller is work that is about to begin. */
  refuseMissing(): void {
    const [hook] = this.#missing;
    if (hook !== undefined) {
      refuse({ mistake: "missing-hook", details: { framework: this.#framework, hook } });
    }
  }
}
