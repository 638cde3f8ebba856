// Shortens long names where they are alike, so that what tells them apart stays in sight.

import { h } from "./dom.js";
import { feed } from "./feed.js";
import { hostOf } from "./format.js";
import { allLocks, memo } from "./model.js";

/** Shorter names fit everywhere. */
const MIN_LENGTH = 12;

/** @typedef {Map<string, Tree>} Tree */

/**
 * Splits a name into short words, each with the separators after it.
 * @param {string} name
 */
const words = (name) => name.match(/[^:/._-]{1,8}[:/._-]*|[:/._-]+/gu) ?? [];

/** The names of all known locks and hosts, by their words. */
const treeOf = memo((/** @type {LockRow[]} */ known) => {
  const locks = known.flatMap(({ name, holders, waiters, recent }) => [
    name,
    ...[...holders, ...waiters, ...recent].map(({ host }) => host),
  ]);
  const events = (feed.overview?.events ?? []).flatMap(({ name, by }) => [name, hostOf(by)]);
  /** @type {Tree} */
  const root = new Map();
  for (const name of new Set([...locks, ...events])) {
    let node = root;
    for (const word of name.length < MIN_LENGTH ? [] : words(name)) {
      const next = node.get(word) ?? new Map();
      node.set(word, next);
      node = next;
    }
  }
  return root;
});

/**
 * Returns the content of an element with the class `parts`. The words that other names share give way first.
 * @param {string} name
 * @returns {Child}
 */
export function nameParts(name) {
  if (name.length < MIN_LENGTH) return h("span", null, name);
  /** @type {{text: string, distinct: boolean}[]} */
  const parts = [];
  /** @type {Tree | undefined} */
  let node = treeOf(allLocks());
  const all = words(name);
  for (const [index, word] of all.entries()) {
    // The first word is in sight anyway. Of a name that the sample lacks, the last one is kept.
    const distinct = index > 0 && (node ? node.size > 1 : index === all.length - 1);
    const last = parts.at(-1);
    if (last?.distinct === distinct) last.text += word;
    else parts.push({ text: word, distinct });
    node = node?.get(word);
  }
  // A part of a few letters has no room for an ellipsis.
  const kind = (/** @type {{text: string, distinct: boolean}} */ { text, distinct }) =>
    !distinct && text.length > 3 && "common";
  return parts.map((part) => h("span", { class: kind(part) }, part.text));
}

/**
 * Returns a link with a name that may be shortened.
 * @param {"name" | "host"} kind
 * @param {string} name
 * @param {string} href
 */
export const nameLink = (kind, name, href) =>
  h("a.parts", { class: kind, href, title: name, "aria-label": name }, nameParts(name));
