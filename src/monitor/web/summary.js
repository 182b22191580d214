// The top of the page: overall health, totals and conditions. Also the list of nodes.

import { html } from "./dom.js";
import { bitRate, count, duration, plural } from "./format.js";
import { badge, heading, icon, link, listEnd, prose } from "./widgets.js";

/** @type {Record<Overview["health"], [string, string]>} */
export const HEALTH = {
  ok: ["Healthy", "Clients are served, and nothing needs attention."],
  warning: ["Warning", "Clients are served, but redundancy is reduced or a failure is coming."],
  critical: ["Critical", "Clients fail, or the cluster cannot react to failures."],
  unknown: ["Unknown", "This node is not running as a member of a cluster."],
};

/**
 * @param {Overview} data
 * @param {boolean} isStale
 */
export function summary(data, isStale) {
  const [title, meaning] = HEALTH[data.health];
  const tone = isStale ? "unknown" : data.health;
  const conditions = data.conditions.items.map((item) => condition(item, data.unix_ms));
  return html(
    "div",
    { class: `card summary ${tone}` },
    html(
      "div",
      { class: "verdict", role: "status" },
      icon(tone),
      html("h2", {}, isStale ? `Last known: ${title}` : title),
      html("p", {}, isStale ? "The cluster may have changed since." : meaning),
    ),
    conditions.length > 0 && html("ul", { class: "conditions" }, conditions),
    listEnd("conditions", data.conditions),
    data.cluster && totals(data, data.cluster),
  );
}

/**
 * @param {Condition} condition
 * @param {number} now
 */
function condition({ code, severity, scope, subject, node, message, fix, since_unix_ms }, now) {
  const text = prose(message);
  return html(
    "li",
    { "data-key": `${code} ${subject} ${node}` },
    badge(severity, severity),
    html(
      "div",
      {},
      html(
        "p",
        { class: "message" },
        scope === "cluster" ? text : link(scope, subject, {}, ...text),
      ),
      html("p", { class: "muted" }, prose(fix)),
    ),
    html("span", { class: "muted since" }, `for ${duration(now - since_unix_ms)}`),
  );
}

/**
 * @param {Overview} data
 * @param {NonNullable<Overview["cluster"]>} cluster
 */
function totals({ totals, traffic }, cluster) {
  const known = traffic.flatMap((director) => director.traffic ?? []);
  const sum = (/** @type {Measure} */ measure, format = count) =>
    known.length > 0 ? format(known.reduce((total, of) => total + of[measure], 0)) : "–";
  const share = (/** @type {number} */ part, /** @type {number} */ whole) => [
    count(part),
    html("small", {}, ` /\u00a0${count(whole)}`),
  ];
  let rateNote = `${sum("in_bytes_per_s", bitRate)} in`;
  if (traffic.some((director) => director.counters_frozen)) rateNote = "run_estimation is off";
  const silent = traffic.filter((director) => !director.traffic).map((director) => director.node);
  if (silent.length > 0) rateNote = `no data from ${silent.join(", ")}`;
  const raft = cluster.quorum ? `leader ${cluster.leader ?? "unknown"}` : "no quorum";
  /** @type {[string, string | (string | Node)[], string][]} */
  const tiles = [
    ["VIP groups", share(totals.vips_held, totals.vips), "active"],
    ["Servers", share(totals.servers_in, totals.servers), "in rotation"],
    ["Nodes", share(totals.nodes_reachable, totals.nodes), raft],
    ["Open connections", sum("open"), `in ${plural(totals.services, "service")}`],
    ["Connections/s", sum("connections_per_s"), rateNote],
  ];
  return html(
    "dl",
    { class: "totals" },
    tiles.map(([label, value, detail]) =>
      html(
        "div",
        {},
        html("dt", {}, label),
        html("dd", { class: "figure" }, value),
        html("dd", { class: "muted" }, detail),
      ),
    ),
  );
}

/** @param {Overview} data */
export function nodes({ nodes, cluster }) {
  const row = (/** @type {NodeRow} */ { node, tone, state }) => {
    const raft = node.name === cluster?.leader ? "leader" : node.voter ? "voter" : "–";
    return html(
      "tr",
      { "data-key": node.name },
      html("th", { scope: "row" }, link("node", node.name, {}, node.name)),
      html("td", {}, badge(tone, state)),
      html("td", {}, node.roles.join(", ")),
      html("td", { class: "wide-only" }, node.address),
      html("td", { class: "wide-only" }, raft),
      html("td", { class: "wide-only" }, node.version ?? "–"),
    );
  };
  const titles = ["Node", "State", "Roles", "Address", "Raft", "Version"].map((title, nth) =>
    html("th", { scope: "col", class: nth > 2 && "wide-only" }, title),
  );
  const table = html(
    "table",
    {},
    html("thead", {}, html("tr", {}, titles)),
    html("tbody", {}, nodes.items.map(row)),
  );
  return [
    heading("Nodes", null),
    html(
      "div",
      { class: "card" },
      nodes.total > 0 && html("div", { class: "scroll" }, table),
      listEnd("nodes", nodes, "No matching nodes."),
    ),
  ];
}
