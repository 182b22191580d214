// The path of a connection: from a VIP group through its directors to each service's servers.

import { html, svg, update } from "./dom.js";
import { count, duration, plural } from "./format.js";
import { heading, icon, link, listEnd, note } from "./widgets.js";

const MAX_ADDRESSES = 3;

/** @param {Overview} data */
export function diagram({ vips }) {
  const titles = ["VIP group", "Directors", "Services and servers"];
  return [
    heading("Traffic path", note("Select anything to see why it is in its state.")),
    html(
      "div",
      { class: "card" },
      vips.total > 0 &&
        html(
          "div",
          { class: "tiers titles" },
          titles.map((title) => html("span", {}, title)),
        ),
      vips.items.map(group),
      listEnd("vips", vips, "No matching VIP groups."),
    ),
  ];
}

/** @param {VipRow} vip */
function group(vip) {
  const { items, total } = vip.services;
  const master = vip.vrrp?.other_master;
  return html(
    "div",
    { class: "tiers group", "data-key": vip.name, role: "group", "aria-label": vip.name },
    svg("svg", { class: "wires", "aria-hidden": "true" }),
    html("div", { class: "tier" }, vipBox(vip)),
    html(
      "div",
      { class: "tier directors" },
      vip.directors.map((director) => directorBox(vip, director)),
      master && note(`Active on ${master}, which is not a member.`),
    ),
    html(
      "div",
      { class: "tier" },
      items.map(poolBox),
      total === 0 && note("No services."),
      total > items.length && note(`and ${plural(total - items.length, "more service")}`),
    ),
  );
}

/**
 * @param {Tone} tone
 * @param {string} name
 */
function title(tone, name) {
  return html("span", { class: "title" }, icon(tone, tone), name);
}

/** @param {VipRow} vip */
function vipBox({ name, tone, addresses, mode, held_ms, why_unheld }) {
  const more = addresses.length - MAX_ADDRESSES;
  const held = held_ms === null ? mode : `${mode}, held for ${duration(held_ms)}`;
  return link(
    "vip",
    name,
    { class: `box vip ${tone}` },
    title(tone, name),
    ...addresses.slice(0, MAX_ADDRESSES).map((address) => html("span", { class: "mono" }, address)),
    more > 0 && html("span", { class: "muted" }, `and ${count(more)} more`),
    html("span", { class: "muted" }, why_unheld === null ? held : "no active director"),
  );
}

/**
 * @param {VipRow} vip
 * @param {VipRow["directors"][number]} director
 */
function directorBox(vip, { name, tone, state, active }) {
  const traffic = active && Object.hasOwn(vip.traffic, name) && vip.traffic[name];
  return link(
    "node",
    name,
    { class: `box director ${tone}${active ? " active" : ""}` },
    title(tone, name),
    html("span", { class: "state" }, state),
    traffic && html("span", { class: "muted" }, `${count(traffic.connections_per_s)} conn/s`),
  );
}

/** @param {PoolRow} pool */
function poolBox({ name, listens, tone, servers }) {
  const chips = servers.items.map((server) =>
    link(
      "server",
      `${name}/${server.name}`,
      { class: `chip ${server.tone}` },
      icon(server.tone, server.tone === "ok" ? server.state : undefined),
      server.tone === "ok" ? server.name : `${server.name} · ${server.state}`,
    ),
  );
  const more = servers.total - chips.length;
  return html(
    "div",
    { class: `box pool ${tone}`, "data-key": name },
    html(
      "div",
      {},
      link("service", name, {}, title(tone, name)),
      html("span", { class: "muted" }, listens),
    ),
    html(
      "div",
      { class: "chips" },
      chips,
      more > 0 && html("span", { class: "muted" }, `and ${count(more)} more`),
    ),
  );
}

/**
 * Connects the boxes where the layout has placed them. Solid lines carry traffic.
 * @param {Element} section
 */
export function drawWires(section) {
  for (const wires of section.querySelectorAll(".wires")) {
    const origin = wires.getBoundingClientRect();
    const boxes = (/** @type {string} */ selector) => [
      ...(wires.parentElement?.querySelectorAll(selector) ?? []),
    ];
    const wire = (/** @type {Element} */ from, /** @type {Element} */ to) => {
      const [start, end] = [from.getBoundingClientRect(), to.getBoundingClientRect()];
      const [x1, y1] = [start.right - origin.left, start.top + start.height / 2 - origin.top];
      const [x2, y2] = [end.left - origin.left, end.top + end.height / 2 - origin.top];
      const middle = (x1 + x2) / 2;
      return svg("path", {
        d: `M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`,
        class: (from.matches(".active") || to.matches(".active")) && "active",
      });
    };
    const between = (/** @type {string} */ from, /** @type {string} */ to) =>
      boxes(from).flatMap((start) => boxes(to).map((end) => wire(start, end)));
    update(wires, ...between(".vip", ".director"), ...between(".director.active", ".pool"));
  }
}
