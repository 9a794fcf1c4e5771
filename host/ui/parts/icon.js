// SVG line icons on a 20 by 20 grid.

import { svg } from "../core/dom.js";

const RING = "M10 2a8 8 0 1 0 0 16 8 8 0 0 0 0-16";
const PATHS = {
  overview: "M2 11h4l2-7 4 12 2-5h4",
  nodes: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1",
  fsms: "M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8",
  plugins: "M7 2v4M13 2v4M5 6h10v3a5 5 0 0 1-10 0zM10 14v4",
  slow: `${RING}M10 6v4l3 2`,
  backups: "M2 4h16v4H2zM4 8v9h12V8M8 11h4",
  tenants: "M4 17V3h8v14M12 8h4v9M2 17h16M7 7h2M7 11h2",
  tokens: "M7 9a4 4 0 1 0 0 8 4 4 0 0 0 0-8M10 10l7-7M14 6l3 3",
  audit: "M4 2h12v16H4zM7 6h6M7 10h6M7 14h3",
  good: `${RING}M7 10l2 3 4-6`,
  warn: "M10 3l8 14H2zM10 8v4M10 14.5v.1",
  bad: `${RING}M7 7l6 6M13 7l-6 6`,
  info: `${RING}M10 9v5M10 6v.1`,
  theme: `${RING}v16M10 7l4-3M10 12l7-5M10 17l8-6`,
  leave: "M8 3H4v14h4M8 10h9M14 7l3 3-3 3",
  keys: "M2 5h16v10H2zM6 12h8M6 8v.1M10 8v.1M14 8v.1",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 20 20", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
}
