// Turns the variable LEASEHOLD_BUILD_STORES into arguments for Cargo.

import { readFileSync } from "node:fs";

/** For each store, its Cargo feature and then its other names. */
const STORES = readFileSync(new URL("../../stores.txt", import.meta.url), "utf8")
  .split(/\r?\n/)
  .filter((line) => line !== "" && !line.startsWith("#"))
  .map((line) => line.split(" "));

/**
 * Returns the arguments that select the stores in a list such as "sqlite, Redis". An empty list keeps every store.
 * @param {string} list
 * @returns {string[]}
 */
export function storeArguments(list) {
  const features = new Set();
  for (const name of list.toLowerCase().match(/[^\s,]+/g) ?? []) {
    const store = STORES.find((names) => names.includes(name));
    if (store === undefined) {
      const known = STORES.map(([feature]) => feature).join(", ");
      throw new Error(`unknown store "${name}" in LEASEHOLD_BUILD_STORES: choose from ${known}`);
    }
    features.add(store[0]);
  }
  return features.size === 0 ? [] : ["--no-default-features", `--features=${[...features].join(",")}`];
}
