// Line icons on a 16 by 16 grid.

import { h } from "./dom.js";

const CIRCLE = "M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0Z";

const PATHS = {
  alert: "M8 2.2 14.3 13.3H1.7ZM8 6.5v3M8 11.4v.1",
  check: "m3 8.5 3.2 3.2L13 4.8",
  circle: "M12.5 8a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0Z",
  clock: `${CIRCLE}M8 4.8V8l2.2 1.4`,
  copy: "M6 6h7.5v7.5H6ZM10 3.5v-1H2.5V10h1",
  cross: "m4 4 8 8M12 4l-8 8",
  down: "m4 6 4 4 4-4",
  help: `${CIRCLE}M6.3 6.5a1.7 1.7 0 1 1 2.5 1.5c-.5.3-.8.6-.8 1.1M8 11.2v.1`,
  lock: "M3.5 7.3h9v6.2h-9ZM5.3 7.3V5a2.7 2.7 0 0 1 5.4 0v2.3",
  moon: "M13.5 9.6A5.8 5.8 0 0 1 6.4 2.5a5.8 5.8 0 1 0 7.1 7.1Z",
  pause: "M5.5 3.5v9M10.5 3.5v9",
  play: "M5 3.2v9.6L12.5 8Z",
  right: "m6 4 4 4-4 4",
  search: "M11.5 7a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0ZM10.4 10.4 14 14",
  shared: "M10 8a4 4 0 1 1-8 0 4 4 0 0 1 8 0ZM14 8a4 4 0 1 1-8 0 4 4 0 0 1 8 0Z",
  skip: "m3.5 4 4 4-4 4M8.5 4l4 4-4 4",
  sun:
    "M10.7 8a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0ZM8 1.5v1M8 13.5v1M1.5 8h1M13.5 8h1" +
    "M3.4 3.4l.7.7M11.9 11.9l.7.7M3.4 12.6l.7-.7M11.9 4.1l.7-.7",
  unlock: "M3.5 7.3h9v6.2h-9ZM5.3 7.3V5a2.7 2.7 0 0 1 5.2-1",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: PATHS[name] }));
