// Processor, memory, disks and routes, as figures with small plots of the time since the page was opened.

import { h } from "./dom.js";

/** Above this number of samples, every second one is dropped, so that the plots still begin at the same time. */
const MAX_SAMPLES = 240;

/** A longer time between two samples is a gap: the page was hidden, or the connection was lost. */
const MAX_PAUSE = 30_000;

/** @typedef {Record<string, any>} Row A route, node, service or task of `skep top --format json`. */
/** @typedef {{at: number, follows_gap: boolean, rows: Map<string, Row>}} Sample */

/** @type {Sample[]} */
let samples = [];
/** @type {{routes: Row[], tasks: Row[], gaps: string[]}} */
let latest = { routes: [], tasks: [], gaps: [] };

/** @param {{routes: Row[], nodes: Row[], services: Row[], tasks: Row[], gaps: string[]}} usage */
export function addSample(usage) {
  latest = usage;
  const at = Date.now();
  const rows = new Map([...usage.nodes, ...usage.services, ...usage.routes].map((row) => [row.id ?? row.name, row]));
  if (samples.length > MAX_SAMPLES) {
    samples = samples.map((one, place) => ({ ...one, follows_gap: one.follows_gap || samples[place - 1]?.follows_gap }))
      .filter((_, place) => place % 2 === 0);
  }
  samples.push({ at, follows_gap: at - (samples[samples.length - 1]?.at ?? at) > MAX_PAUSE, rows });
}

/** @param {string} key */
const findRow = (key) => samples[samples.length - 1]?.rows.get(key);

/** @param {number} bytes */
function formatSize(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  const number = bytes / 1024 ** power;
  return `${number.toFixed(power > 0 && number < 9.95 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/**
 * @typedef {object} Figure
 * @property {(row: Row) => number | null | undefined} read
 * @property {(value: number) => string} format
 * @property {number} floor The lowest top of a plot, so that noise stays flat.
 * @property {(row: Row) => number | null | undefined} [limit]
 * @property {string} [missing] The text without a value.
 */

/** @type {Record<string, Figure>} */
const FIGURES = {
  cpu: { read: (row) => row.cpu_percent, limit: (row) => row.cpu_limit_percent, format: (value) => `${value.toFixed(0)} %`, floor: 20 },
  memory: { read: (row) => row.memory_bytes, limit: (row) => row.memory_limit_bytes, format: formatSize, floor: 2 ** 24 },
  disk: { read: (row) => row.disk?.used_bytes, limit: (row) => row.disk?.size_bytes, format: formatSize, floor: 1 },
  rate: { read: (row) => row.requests_per_second, format: (value) => `${value.toFixed(value < 1 ? 2 : 1)} /s`, floor: 1 },
  errors: { read: (row) => (100 * row.errors_per_second) / (row.requests_per_second || 1), format: (value) => `${value.toFixed(1)} %`, floor: 5 },
  p95: {
    read: (row) => row.p95_seconds, floor: 0.05, missing: "no requests",
    format: (value) => (value < 1 ? `${(value * 1000).toFixed(0)} ms` : `${value.toFixed(2)} s`),
  },
};

/** The value of a figure, with its limit. An unknown value is never shown as zero. */
function describe(/** @type {Row | undefined} */ row, /** @type {Figure} */ { read, limit, format, missing = "unknown" }) {
  const value = row && read(row);
  if (!row || value == null) return h("span", { class: "quiet" }, samples.length === 0 ? "…" : missing);
  const most = limit?.(row);
  return h("span", { class: most && value > 0.9 * most ? "high" : "" }, format(value), most ? h("span", { class: "quiet" }, ` of ${format(most)}`) : null);
}

/** A line from the first sample to the latest, above zero. It is hidden from screen readers, which get the value. */
function plot(/** @type {string} */ key, /** @type {Figure} */ { read, limit, floor }) {
  const values = samples.map(({ rows }) => { const row = rows.get(key); return row && read(row); });
  const row = findRow(key);
  const top = Math.max((row && limit?.(row)) || floor, ...values.map((value) => 1.1 * (value ?? 0)));
  const start = samples[0]?.at ?? 0;
  const span = Math.max(1, (samples[samples.length - 1]?.at ?? 0) - start);
  const steps = values.map((value, place) => {
    if (value == null) return "";
    const point = `${((100 * (samples[place].at - start)) / span).toFixed(1)} ${(19 - (18 * value) / top).toFixed(1)}`;
    return values[place - 1] == null || samples[place].follows_gap ? `M${point}h0` : `L${point}`;
  });
  return h("svg", { class: "plot", viewBox: "0 0 100 20", preserveAspectRatio: "none", "aria-hidden": "true" }, h("path", { d: steps.join("") }));
}

/** A figure of a node or service by its ID, or of a route by its name, with its plot. */
export function figure(/** @type {string} */ key, /** @type {string} */ kind) {
  return h("span", { class: "figure", "data-figure": kind }, describe(findRow(key), FIGURES[kind]), plot(key, FIGURES[kind]));
}

/** A figure of a task, without a plot. */
export function taskFigure(/** @type {string} */ id, /** @type {string} */ kind) {
  return describe(latest.tasks.find((row) => row.id === id), FIGURES[kind]);
}

/** @param {string} id The ID of a node or service. */
export const countRestarts = (id) => findRow(id)?.restarts ?? 0;

/** The table of routes, if the proxy logs requests, and the reasons for unknown figures. */
export function routes() {
  const titles = ["Route", "Requests", "Errors", "95th percentile"];
  return [
    latest.routes.length > 0 && h("section", { "aria-labelledby": "routes", "data-key": "routes" },
      h("h2", { id: "routes" }, "Routes"),
      h("table", null,
        h("thead", null, h("tr", null, titles.map((name) => h("th", { scope: "col" }, name)))),
        h("tbody", null, latest.routes.map(({ name, service }) => h("tr", { "data-key": name, "data-route": name },
          h("th", { scope: "row" }, name, " ", h("span", { class: "quiet" }, service)),
          ["rate", "errors", "p95"].map((kind) => h("td", null, figure(name, kind)))))))),
    latest.gaps.length > 0 && h("p", { class: "quiet", "data-key": "gaps" }, `Some figures are unknown: ${latest.gaps.join("; ")}.`),
  ];
}
