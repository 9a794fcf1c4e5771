// Charts of throughput, latency, memory and fuel. The y axis starts at zero, and missing samples appear as gaps.

/** @import { Child } from "../core/dom.js" */
/** @import { Measure, Point } from "../core/series.js" */
import { h, svg } from "../core/dom.js";
import { NONE, bytes, clock, duration, perSecond } from "../core/format.js";

const [WIDTH, HEIGHT] = [300, 60];
const MIN_SPAN_MS = 30_000;

/** @type {Record<Measure, (value: number) => string>} */
const UNITS = {
  rate: perSecond,
  queries: perSecond,
  failed: perSecond,
  mean: duration,
  p99: duration,
  memory: bytes,
  fuel: perSecond,
};

/** @param {Point | undefined} point @param {Measure} measure */
export function reading(point, measure) {
  const value = point?.[measure];
  return value === undefined ? NONE : UNITS[measure](value);
}

/** @param {Point[]} points @param {boolean} hasState Whether the points cover at least one fsm. */
export function charts(points, hasState) {
  const now = points.at(-1);
  const failing = now?.failed ? h("span", "badge bad", `${reading(now, "failed")} failed`) : null;
  return h(
    "div",
    "charts",
    chart("Commands", "info", points, ["rate", "queries"], failing),
    chart("Mean latency", "violet", points, ["mean", "p99"]),
    chart("Memory", "blue", points, ["memory"], hasState && now?.memory === 0 && h("small", "", "idle, kept on disk")),
    chart("Fuel", "amber", points, ["fuel"]),
  );
}

/** @param {Point[]} points @param {Measure} measure @param {string} tone */
export function sparkline(points, measure, tone) {
  const { lines } = plot(points, [measure]);
  return h("span", `spark ${tone}`, h("span", "", reading(points.at(-1), measure)), canvas(lines));
}

/**
 * Returns a chart card for one or two measures.
 * @param {string} title @param {string} tone @param {Point[]} points @param {Measure[]} measures @param {Child} [note]
 */
function chart(title, tone, points, measures, note) {
  const [[first, second], now] = [measures, points.at(-1)];
  const { lines, x, peak, spanMs } = plot(points, measures);
  const tips = points.map((point, index) => {
    const left = x(points[index - 1] ?? point);
    const text = `${clock(point.ms)}: ${measures.map((measure) => `${measure} ${reading(point, measure)}`).join(", ")}`;
    return svg("rect", { x: left, width: x(point) - left, height: HEIGHT }, svg("title", "", text));
  });
  return h(
    "figure",
    { class: `card chart ${tone}`, "aria-label": title },
    h("figcaption", "row spread muted", title, note),
    h(
      "div",
      "row spread",
      h("strong", "", reading(now, first)),
      second && h("small", "second", `${second} ${reading(now, second)}`),
    ),
    canvas([lines, tips]),
    h(
      "small",
      "row spread",
      h("span", "", `last ${duration(Math.round(spanMs / 1000) * 1000)}`),
      peak > 0 && `peak ${UNITS[first](peak)}`,
    ),
  );
}

/** @param {Child} content */
function canvas(content) {
  return svg(
    "svg",
    { class: "plot", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    content,
  );
}

/** @param {Point[]} points @param {Measure[]} measures The area under the first measure is filled. */
function plot(points, measures) {
  const endMs = points.at(-1)?.ms ?? 0;
  const spanMs = Math.max(MIN_SPAN_MS, endMs - (points[0]?.ms ?? 0));
  const peak = Math.max(0, ...measures.flatMap((measure) => points.map((point) => point[measure] ?? 0)));
  /** @param {Point} point */
  const x = (point) => WIDTH * (1 - (endMs - point.ms) / spanMs);
  const lines = measures.map((measure, rank) => {
    let [line, area] = ["", ""];
    points.forEach((point, index) => {
      const value = point[measure];
      if (value === undefined) return;
      const y = (HEIGHT * (1 - value / (peak * 1.15 || 1))).toFixed(1);
      const [begins, ends] = [index - 1, index + 1].map((beside) => points[beside]?.[measure] === undefined);
      // A value covers the preceding interval, which also makes an isolated sample visible.
      const [left, to] = [x(points[index - 1] ?? point), `L${x(point).toFixed(1)} ${y}`];
      line += `${begins ? `M${left} ${y}` : ""}${to}`;
      area += `${begins ? `M${left} ${HEIGHT}V${y}` : ""}${to}${ends ? `V${HEIGHT}z` : ""}`;
    });
    if (rank > 0) return svg("path", { class: "line second", d: line });
    return [svg("path", { class: "area", d: area }), svg("path", { class: "line", d: line })];
  });
  return { lines, x, peak, spanMs };
}
