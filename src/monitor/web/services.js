// A card for each service, with a chart of its recent traffic.

import { html, svg } from "./dom.js";
import { bitRate, count, duration } from "./format.js";
import { badge, heading, link, listEnd } from "./widgets.js";

/** @type {Record<Measure, { title: string, unit: string, format: (value: number) => string }>} */
const MEASURES = {
  connections_per_s: { title: "Conn/s", unit: "conn/s", format: count },
  open: { title: "Open", unit: "open", format: count },
  in_bytes_per_s: { title: "Bandwidth", unit: "in", format: bitRate },
};
/** @type {Partial<Record<Tone, string>>} */
const STATES = { ok: "healthy", warning: "degraded", critical: "failing" };

const [WIDTH, HEIGHT] = [300, 56];
/** A chart spans at least this many seconds, so that its first points do not fill it. */
const MIN_SPAN_S = 30;
/** The line breaks between samples that are further apart. */
const MAX_GAP_S = 25;

/**
 * @param {Overview} data
 * @param {Measure} shown
 */
export function services({ services }, shown) {
  const choices = Object.entries(MEASURES).map(([measure, { title }]) =>
    html("button", { "data-measure": measure, "aria-pressed": String(measure === shown) }, title),
  );
  return [
    heading(
      "Services",
      html("div", { class: "choice", role: "group", "aria-label": "Chart" }, choices),
    ),
    html(
      "div",
      { class: "cards" },
      services.items.map((service) => card(service, shown)),
    ),
    listEnd("services", services, "No matching services."),
  ];
}

/**
 * @param {ServiceRow} service
 * @param {Measure} shown
 */
function card(service, shown) {
  const { name, tone, traffic, vip_probe } = service;
  const { format, unit } = MEASURES[shown];
  const settings = [`${service.listens} on ${service.vip}`, service.scheduler, ...service.forward];
  const points = service.history.map((point) => ({ age: point.age_s, value: point[shown] }));
  if (traffic) points.push({ age: 0, value: traffic[shown] });
  return html(
    "article",
    { class: "card service", "data-key": name },
    html(
      "header",
      {},
      html("h3", {}, link("service", name, {}, name)),
      badge(tone, STATES[tone] ?? tone),
    ),
    html("p", { class: "muted" }, settings.join(" · ")),
    html(
      "p",
      { class: "figure" },
      traffic ? format(traffic[shown]) : "–",
      html("small", {}, ` ${unit}`),
    ),
    chart(points, format),
    html(
      "footer",
      {},
      html("span", {}, `${count(service.servers_in)} of ${count(service.servers)} in rotation`),
      vip_probe && html("span", { class: "muted" }, `VIP probe: ${vip_probe.state}`),
    ),
  );
}

/**
 * @param {{ age: number, value: number }[]} points oldest first
 * @param {(value: number) => string} format
 */
function chart(points, format) {
  const span = Math.max(points[0]?.age ?? 0, MIN_SPAN_S);
  const peak = Math.max(0, ...points.map((point) => point.value));
  /** @type {[number, number][][]} */
  const runs = [];
  points.forEach(({ age, value }, nth) => {
    if (nth === 0 || points[nth - 1].age - age > MAX_GAP_S) runs.push([]);
    const y = HEIGHT - 1 - (value / Math.max(peak, 1)) * (HEIGHT - 12);
    runs[runs.length - 1].push([Math.round(WIDTH * (1 - age / span)), Number(y.toFixed(1))]);
  });
  const lines = runs.map((run) => `M${run.join("L")}`);
  const areas = runs.map((run, nth) => `${lines[nth]}V${HEIGHT}H${run[0][0]}z`);
  return html(
    "figure",
    {},
    svg(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("path", { class: "area", d: areas.join("") }),
      svg("path", { class: "line", d: lines.join("") }),
    ),
    html(
      "figcaption",
      {},
      html("span", {}, `last ${duration(span * 1000)}`),
      html("span", {}, points.length > 0 ? `peak ${format(peak)}` : "no data"),
    ),
  );
}
