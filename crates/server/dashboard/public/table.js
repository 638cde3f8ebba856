// A table that renders only the visible rows of a long list, and keeps its order while it is being pointed at.

import { h, redraw } from "./dom.js";

/** As in components.css. */
const ROW_HEIGHT = 40;
const WINDOW_ROWS = 60;
/** The window moves in steps, so that most scroll events need no rendering. */
const STEP_ROWS = 8;

/**
 * The rows that each table had before the pointer or the keyboard entered it.
 * @type {Map<string, {hash: string, rows: any[]}>}
 */
const settled = new Map();

/**
 * @template Row
 * @param {Table<Row>} spec
 */
export function table(spec) {
  const { label, columns, key } = spec;
  const id = `table-${label.toLowerCase().replaceAll(" ", "-")}`;
  const element = document.getElementById(id);
  const rows = steadyRows(spec, element);
  if (rows.length === 0) return spec.empty;

  const first = firstRow(element, rows.length);
  /** @param {{target: Element}} event */
  const onscroll = ({ target }) => {
    if (firstRow(target, rows.length) !== first) redraw();
  };
  const shown = rows.slice(first, first + WINDOW_ROWS);
  /** @type {(name: string, size: number) => Child} */
  const spacer = (name, size) =>
    size > 0 &&
    h("tbody", { key: name, "aria-hidden": true }, h("tr", { style: { height: `${size * ROW_HEIGHT}px` } }));
  return h(
    "div.scroller",
    { id, key: id, onscroll },
    h(
      "table",
      { "aria-label": label, "aria-rowcount": rows.length + 1 },
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          columns.map((column) => h("th", { class: column.class, scope: "col" }, column.title)),
        ),
      ),
      spacer("above", first),
      h(
        "tbody",
        null,
        shown.map((row, index) =>
          h(
            "tr",
            { key: key(row), "aria-rowindex": first + index + 2, "data-row": true, tabindex: -1, onclick: openRow },
            columns.map((column) => h("td", { class: column.class }, column.cell(row))),
          ),
        ),
      ),
      spacer("below", rows.length - first - shown.length),
    ),
  );
}

/**
 * Returns the index of the first row to render.
 * @param {Element | null} scroller
 * @param {number} total
 */
function firstRow(scroller, total) {
  const steps = Math.floor((scroller?.scrollTop ?? 0) / ROW_HEIGHT / STEP_ROWS) - 1;
  return Math.max(0, Math.min(steps * STEP_ROWS, total - WINDOW_ROWS));
}

/**
 * Returns current data, in the earlier order if the table is in use.
 * @template Row
 * @param {Table<Row>} spec
 * @param {Element | null} element
 */
function steadyRows({ label, rows, key, gone }, element) {
  const before = settled.get(label);
  const pointedAt = matchMedia("(hover: hover)").matches && element?.matches(":hover");
  if (!gone || before?.hash !== location.hash || !(pointedAt || element?.querySelector(":focus-visible"))) {
    settled.set(label, { hash: location.hash, rows });
    return rows;
  }
  const current = new Map(rows.map((row) => [key(row), row]));
  const kept = before.rows.map((/** @type {Row} */ row) => {
    const fresh = current.get(key(row));
    current.delete(key(row));
    return fresh ?? gone(row);
  });
  return [...kept, ...current.values()];
}

/**
 * Follows a row's main link on a click anywhere in it.
 * @param {{target: Element, currentTarget: Element}} event
 */
function openRow({ target, currentTarget }) {
  if (target.closest("a, button") || getSelection()?.toString()) return;
  /** @type {HTMLElement | null} */ (currentTarget.querySelector(".name"))?.click();
}
