// Keyboard shortcuts.

import { helpDialog } from "./dialogs.js";
import { redraw } from "./dom.js";
import { param, route, setParam } from "./route.js";
import { PAGES, switchTheme } from "./shell.js";

/** @param {ParentNode} parent */
const rowsIn = (parent) => /** @type {HTMLElement[]} */ ([...parent.querySelectorAll("[data-row]")]);

/** @param {HTMLElement | undefined} row */
function focusRow(row) {
  row?.focus({ preventScroll: true });
  row?.scrollIntoView({ block: "nearest" });
  // A long table renders the next rows now, and not only at the next scroll event.
  redraw();
}

/**
 * @param {HTMLElement} target
 * @param {number} step
 */
function move(target, step) {
  const rows = rowsIn(target.id === "filter" ? (target.closest(".card") ?? document) : document);
  const index = rows.findIndex((row) => row.contains(target));
  const next = rows[index < 0 ? 0 : index + step];
  focusRow(next);
  return next !== undefined;
}

/**
 * @param {HTMLElement} target
 * @param {boolean} toEnd
 */
function jump(target, toEnd) {
  const scroller = target.closest(".scroller");
  if (!scroller) return false;
  scroller.scrollTop = toEnd ? scroller.scrollHeight : 0;
  redraw();
  focusRow(rowsIn(scroller).at(toEnd ? -1 : 0));
  return true;
}

/** @param {HTMLElement} target */
function escape(target) {
  if (param("q")) setParam("q", "");
  else if (route().name) location.hash = `#/${route().page}`;
  else target.blur();
}

/**
 * Returns whether the key was used.
 * @param {string} key
 * @param {HTMLElement} target
 */
function handle(key, target) {
  if (target.matches("input") && !(target.id === "filter" && ["ArrowDown", "Escape"].includes(key))) return false;
  if (key === "ArrowDown" || key === "j") return move(target, 1);
  if (key === "ArrowUp" || key === "k") return move(target, -1);
  if (key === "Home" || key === "End") return jump(target, key === "End");
  if (key === "Enter" && target.matches("tr")) target.click();
  else if (key === "Escape") escape(target);
  else if (key === "/") focusFilter();
  else if (key === "?") helpDialog();
  else if (key === "t") switchTheme();
  else if (/^[1-5]$/.test(key)) location.hash = `#/${Object.keys(PAGES)[Number(key) - 1]}`;
  else return false;
  return true;
}

function focusFilter() {
  if (!document.getElementById("filter")) {
    location.hash = "#/locks";
    redraw();
  }
  document.getElementById("filter")?.focus();
}

/** @param {KeyboardEvent} event */
export function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || document.querySelector("dialog[open]"))
    return;
  if (event.target instanceof HTMLElement && handle(event.key, event.target)) event.preventDefault();
}
