// The matrix of checkers against servers: who sees which server how.

import { html } from "./dom.js";
import { count } from "./format.js";
import { badge, heading, icon, link, listEnd, note } from "./widgets.js";

/** In a large cluster each server has other checkers. The rarer ones share the last column. */
const MAX_COLUMNS = 8;

/** @type {Record<Vote["state"], [Tone, string]>} */
const VOTES = {
  up: ["ok", "up"],
  suspect: ["warning", "last probe failed"],
  down: ["critical", "down"],
  unknown: ["unknown", "no result"],
  unable: ["unknown", "cannot check"],
};

/** @param {Overview} data */
export function matrix({ servers }) {
  const all = checkers(servers.items);
  const columns = all
    .slice(0, MAX_COLUMNS)
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const hasOthers = all.length > columns.length;
  const titles = html(
    "tr",
    {},
    html("th", { scope: "col" }, "Server"),
    html("th", { scope: "col", class: "wide-only" }, "State"),
    columns.map((name) => html("th", { scope: "col", class: "vote", title: name }, name)),
    hasOthers && html("th", { scope: "col" }, "Others"),
    html("th", { scope: "col", class: "number wide-only" }, "Open"),
    html("th", { scope: "col", class: "number wide-only" }, "Conn/s"),
  );
  const rows = servers.items.map((server) => row(server, columns, hasOthers));
  const table = html("table", {}, html("thead", {}, titles), html("tbody", {}, rows));
  const legend = [VOTES.up, VOTES.suspect, VOTES.down, VOTES.unknown].map(([tone, text]) =>
    html("span", {}, icon(tone), text),
  );
  return [
    heading("Health checks", note("Each checker's vote, problems first.")),
    html(
      "div",
      { class: "card" },
      servers.total > 0 && [
        html("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": "Votes" }, table),
        html("p", { class: "legend" }, legend, html("span", {}, "– not a checker")),
      ],
      listEnd("servers", servers, "No matching servers."),
    ),
  ];
}

/**
 * The checkers of these servers, the busiest first.
 * @param {ServerRow[]} rows
 */
function checkers(rows) {
  /** @type {Map<string, number>} */
  const votes = new Map();
  for (const { observer } of rows.flatMap((row) => row.server.votes)) {
    votes.set(observer, (votes.get(observer) ?? 0) + 1);
  }
  return [...votes].sort((a, b) => b[1] - a[1]).map(([observer]) => observer);
}

/**
 * @param {ServerRow} row
 * @param {string[]} columns
 * @param {boolean} hasOthers
 */
function row({ service, server, tone, state }, columns, hasOthers) {
  const subject = `${service}/${server.name}`;
  const cell = (/** @type {string} */ column) => {
    const marks = server.votes.filter((vote) => vote.observer === column).map(mark);
    return html("td", { class: "vote muted" }, marks.length > 0 ? marks : "–");
  };
  const others = server.votes.filter((vote) => !columns.includes(vote.observer));
  const number = (/** @type {Measure} */ measure) =>
    html(
      "td",
      { class: "number wide-only" },
      server.traffic ? count(server.traffic[measure]) : "–",
    );
  return html(
    "tr",
    { "data-key": subject },
    html(
      "th",
      { scope: "row" },
      link("server", subject, {}, subject),
      html("span", { class: "muted address" }, server.address),
      html("span", { class: "narrow-only" }, badge(tone, state)),
    ),
    html(
      "td",
      { class: "wide-only" },
      badge(tone, state),
      tone !== "ok" && html("span", { class: "muted why", title: server.why }, server.why),
    ),
    columns.map(cell),
    hasOthers && html("td", { class: "others" }, others.map(mark)),
    number("open"),
    number("connections_per_s"),
  );
}

/** @param {Vote} vote */
function mark({ observer, state, reason, fresh, own }) {
  const [tone, text] = VOTES[fresh ? state : "unknown"];
  const who = own ? `${observer} (local)` : observer;
  const label = fresh ? `${who}: ${text}: ${reason}` : `${who} is unreachable`;
  return html("span", { title: label }, icon(tone, label));
}
