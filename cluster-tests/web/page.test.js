// Drives Chromium for the scenario web-page. The scenario changes the cluster and then writes the
// file STAGE.start, with the node whose page to use. This program checks the page, and writes
// STAGE.done with a line for each check.

import assert from "node:assert/strict";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

const EXCHANGE = process.env.LVS_LAB_EXCHANGE ?? "";
/** The scenario copies them to its logs. */
const SCREENSHOTS = EXCHANGE;
/** The scenario's check script prints this. */
const MARKUP = "<img src=x onerror=alert(1)>";
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 360, height: 740 };

const browser = await chromium.launch({
  executablePath: (process.env.PATH ?? "")
    .split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find((path) => existsSync(path)),
  args: [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ],
});
const page = await browser.newPage({
  viewport: DESKTOP,
  httpCredentials: { username: "monitor", password: "lab-password" },
});
page.setDefaultTimeout(40_000);

/** @type {string[]} */
const errors = [];
const origins = new Set();
page.on("console", (message) => errors.push(message.text()));
page.on("pageerror", (error) => errors.push(error.message));
page.on("dialog", (dialog) => errors.push(`a script opened a dialog: ${dialog.message()}`));
page.on("request", (request) => origins.add(new URL(request.url()).origin));

/**
 * Waits until an element has this text.
 * @param {string} selector
 * @param {string | RegExp} text
 */
function shows(selector, text) {
  return page.locator(selector, { hasText: text }).first().waitFor();
}

/**
 * Saves the page at both widths and in both colour schemes. It must not scroll sideways, and no
 * text of a table or a condition may be cut off.
 * @param {string} name
 */
async function screenshots(name, fullPage = true) {
  for (const viewport of [PHONE, DESKTOP]) {
    await page.setViewportSize(viewport);
    await page.evaluate(() => scrollTo(0, 0));
    for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
      await page.emulateMedia({ colorScheme });
      const path = join(SCREENSHOTS, `${name}-${viewport.width}-${colorScheme}.png`);
      await page.screenshot({ path, fullPage });
    }
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), viewport.width);
    const cut = await page
      .locator(".scroll, .reason p, .conditions p, #vips .card")
      .evaluateAll((all) =>
        all.filter((of) => of.scrollWidth > of.clientWidth).map((of) => of.textContent),
      );
    assert.deepEqual(cut, []);
  }
}

/** @param {string} node */
function open(node) {
  return page.goto(`http://${readFileSync(join(EXCHANGE, node, "address"), "utf8")}/`);
}

/** @param {string} subject */
function serverRow(subject) {
  return `tr.server[data-key='${subject}']`;
}

/**
 * Waits until a tile has this tone and text.
 * @param {string} label
 * @param {Tone} tone
 * @param {string | RegExp} text
 */
function showsTile(label, tone, text) {
  return shows(`.totals .${tone}[data-key='${label}']`, text);
}

/**
 * Waits until the banner links to these VIP groups and services and no others, all on the first
 * screen.
 * @param {string[]} vips
 * @param {number} first the services are app`first` to app50
 */
async function namesOnFirstScreen(vips, first) {
  const services = Array.from({ length: 51 - first }, (_, nth) => `#service/app${first + nth}`);
  const wanted = [...vips.map((name) => `#vip/${name}`), ...services];
  const links = page.locator(".verdict").locator("a[href^='#vip/'], a[href^='#service/']");
  await page.evaluate(() => scrollTo(0, 0));
  await links.nth(wanted.length - 1).waitFor();
  await links.nth(wanted.length).waitFor({ state: "detached" });
  const visible = await links.evaluateAll((all) =>
    all
      .filter((link) => {
        const { width, right, bottom } = link.getBoundingClientRect();
        return width > 0 && right <= innerWidth && bottom <= innerHeight;
      })
      .map((link) => link.getAttribute("href")),
  );
  assert.deepEqual(visible, wanted);
}

/**
 * Selects a column's title, and waits until the table starts with these services.
 * @param {string} title
 * @param {string[]} names
 */
async function sortsFirst(title, names) {
  await page.locator("#services thead").getByRole("button", { name: title, exact: true }).click();
  for (const [nth, name] of names.entries()) {
    await page.locator(`#services tbody:nth-of-type(${nth + 1})[data-key=${name}]`).waitFor();
  }
}

function focused() {
  return page.evaluate(() => document.activeElement?.getAttribute("href"));
}

/** @type {Record<string, Record<string, (director: string) => Promise<unknown>>>} */
const STAGES = {
  healthy: {
    "the page shows a healthy cluster and its traffic": async (director) => {
      await open(director);
      await shows(".verdict", "Healthy every VIP and service is up");
      await shows("#node", /^cluster [0-9a-f]{8} /);
      await shows(".director.active", director === "d1" ? "d2" : "d1");
      await showsTile("Servers", "ok", /5 \/\s5/);
      await shows("#events", "vip-taken");
    },
    "a server has its weight, time in state, check duration, traffic and votes": async () => {
      const row = serverRow("http/r1");
      await shows(`${row} .weight`, /^1$/);
      await shows(`${row} .state_ms`, /^\d+[sm]/);
      await shows(`${row} .check_us`, /^<?[\d.]+ ms$/);
      await shows(`${row} .connections_per_s`, /^[1-9]/);
      await shows(`${row} .in_bytes_per_s`, /^[1-9].*B\/s$/);
      await shows(`${row} .connections`, /^[1-9]/);
      assert.equal(await page.locator(`${row} .votes .icon.ok`).count(), 3);
      const box = await page.locator(".server").last().boundingBox();
      assert.ok(box && box.y + box.height <= DESKTOP.height, "all five are on the first screen");
    },
    "the chart has axes, and no failover yet": async () => {
      await shows("#traffic .y text", /^[1-9]\d+$/);
      await shows("#traffic .x text", /^\d\d:\d\d:\d\d$/);
      assert.equal(await page.locator("#traffic g.failover").count(), 0);
      await screenshots("healthy");
    },
  },
  failover: {
    "it follows the failover without a reload": async (director) => {
      await shows(".director.active", director);
      await shows(".director.critical", "unreachable");
      await shows("#events li:has(.icon.failover)", `${director} took over`);
      await shows("#traffic figcaption", `web moved to ${director}`);
      assert.equal(await page.locator("#traffic g.failover").count(), 1);
    },
    "the banner names what is down, and the tiles show it": async () => {
      await shows(".verdict", /Warning node d\d is unreachable; server http\/r2 is down/);
      await showsTile("Servers", "warning", /4 \/\s5.*1 down/);
      await showsTile("Nodes", "warning", /4 \/\s5.*1 unreachable/);
    },
    "failed servers come first, in words": async () => {
      await shows(".conditions", "http/r2 is down");
      assert.doesNotMatch(await page.locator(".conditions").innerText(), /lvs-agent explain/);
      await shows("#services tbody:first-of-type .service + .server", /r2.*down/);
      await shows(`${serverRow("http/r2")} + .reason`, /listens|connection refused/);
      await screenshots("failover");
    },
    "the keyboard reaches the search and an explanation": async () => {
      await page.keyboard.press("/");
      await page.keyboard.type("http/r2");
      await page.locator(".server").nth(1).waitFor({ state: "detached" });
      for (let tabs = 0; (await focused()) !== "#server/http/r2"; tabs++) {
        assert.ok(tabs < 50);
        await page.keyboard.press("Tab");
      }
      await page.keyboard.press("Enter");
      await shows("dialog dl", /checkers.*connection refused/);
      await shows("dialog .timeline", "server-down");
      await screenshots("explain", false);
      await page.keyboard.press("Escape");
      await page.waitForResponse(/data\/overview/);
      await page.waitForResponse(/data\/overview/);
      assert.equal(await focused(), "#server/http/r2");
      await page.getByRole("searchbox").fill("");
    },
    "a VIP group is explained": async (director) => {
      await page.locator("#vips th a").click();
      await shows("dialog", `active on ${director}`);
      await shows("dialog dl", "cannot take over");
      await page.getByRole("button", { name: "Close" }).click();
    },
    "a service has its own chart": async (director) => {
      await page.locator(".service a", { hasText: "http" }).click();
      await shows("dialog figcaption", `web moved to ${director}`);
      assert.doesNotMatch(await page.locator("dialog dl").innerText(), /lvs-agent explain/);
      await screenshots("service", false);
      await page.keyboard.press("Escape");
    },
  },
  markup: {
    "markup in a probe's output stays text": async () => {
      await shows(".conditions", MARKUP);
      await shows(`${serverRow("odd/r1")} + .reason`, MARKUP);
      await page.locator(`${serverRow("odd/r1")} a`).click();
      await shows("dialog dl", MARKUP);
      await shows("dialog .timeline", MARKUP);
      assert.equal(await page.locator("main img, dialog img").count(), 0);
    },
    "a secret of a check is hidden": async () => {
      await shows("dialog dl", "script markup --password=<redacted>");
      assert.doesNotMatch(await page.content(), /lab-secret/);
      await page.keyboard.press("Escape");
    },
  },
  fifty: {
    "one table has all 52 services, and the response stays small": async () => {
      await shows("#services header", "52 services, 1,005 servers");
      await shows(".verdict", "Healthy");
      assert.equal(await page.locator(".service").count(), 52);
      const response = await page.waitForResponse(/data\/overview/);
      const size = (await response.body()).length;
      assert.ok(size < 50_000, `${size} bytes`);
      await screenshots("fifty");
    },
    "it sorts by a column in both directions": async () => {
      await sortsFirst("Conn/s", ["http", "api"]);
      await sortsFirst("Service / server", ["api", "app1", "app2"]);
      await sortsFirst("Service / server", ["http", "app50", "app49"]);
    },
    "a service unfolds to its servers, in the same order": async () => {
      const toggle = page.getByRole("button", { name: "Servers of app49" });
      await toggle.click();
      await shows("tbody[data-key=app49] .service + .server", /^m20/);
      await shows(`${serverRow("app49/m20")} .weight`, /^3$/);
      // This node checks only some of the servers.
      await shows("tbody[data-key=app49] .server .check_us", /ms$/);
      assert.equal(await page.locator(".server").count(), 20);
      await screenshots("unfolded");
      await toggle.click();
      await page.locator(".server").first().waitFor({ state: "detached" });
      await sortsFirst("State", ["api"]);
    },
  },
  "one-down": {
    "the first screen names one failing service of 50": async () => {
      await shows(".verdict", "Critical service app50 is down");
      await namesOnFirstScreen([], 50);
      await showsTile("Services", "critical", /51 \/\s52.*1 down/);
      await shows("#services tbody:first-of-type", /app50.*no healthy server.*connection refused/);
      await screenshots("one-down");
    },
  },
  "ten-down": {
    "it names a failing VIP and ten services": async () => {
      await shows(".verdict", "Critical VIP edge is down; 10 services are down");
      await namesOnFirstScreen(["edge"], 41);
      await showsTile("VIP groups", "critical", /4 \/\s5.*1 down/);
      await screenshots("ten-down");
    },
  },
  "all-down": {
    "it names all 50": async () => {
      await shows(".verdict", "50 services are down");
      await namesOnFirstScreen(["edge"], 1);
      await screenshots("all-down");
    },
    "a search hides none of them": async () => {
      await page.getByRole("searchbox").fill("http");
      await shows("#services header", "1 service,");
      await namesOnFirstScreen(["edge"], 1);
      await page.getByRole("searchbox").fill("");
    },
  },
  large: {
    "5,000 servers are paged, sorted and searched": async () => {
      await page.getByRole("button", { name: "Servers of many" }).click();
      await shows("tbody[data-key=many]", "Showing 50 of 5,000");
      await shows("tbody[data-key=many] .service + .server", /m4321.*drained/);
      await shows(`${serverRow("many/m0")} .badge.unknown`, "unchecked");
      await screenshots("large", false);
      await page.getByRole("button", { name: "Show more servers" }).click();
      await shows("#services", "Showing 150 of");
      await page.getByRole("searchbox").fill("M4999");
      await shows("#services tbody:only-of-type .service + .server:last-child", "m4999");
      await page.getByRole("searchbox").fill("");
      await shows("#services header", "3 services");
    },
    "there was no console message and no external request": async () => {
      assert.deepEqual(errors, []);
      assert.deepEqual([...origins], [new URL(page.url()).origin]);
    },
  },
  stopped: {
    "the page says that its data is stale": async () => {
      await shows("#stale", "This data is stale");
      await shows(".verdict", "Last known");
      assert.match(await page.title(), /^Stale/);
      await screenshots("stale", false);
    },
  },
  restarted: {
    "it recovers by itself": async () => {
      await shows("#freshness", "Live");
      assert.equal(await page.locator("#stale").textContent(), "");
      // The browser itself logs the requests that failed meanwhile.
      assert.deepEqual(
        errors.filter((error) => !error.startsWith("Failed to load resource")),
        [],
      );
    },
  },
  outage: {
    "without a director, no VIP or service looks healthy": async (node) => {
      await open(node);
      await shows(".verdict", "Critical VIP web is down; services api and http are down");
      await showsTile("VIP groups", "critical", /0 \/\s1/);
      await showsTile("Services", "critical", /0 \/\s2/);
      await showsTile("Nodes", "critical", "no quorum");
      assert.deepEqual(await page.locator(".service .badge.critical").allInnerTexts(), [
        "down",
        "down",
      ]);
      await screenshots("outage");
    },
  },
};

for (const [stage, checks] of Object.entries(STAGES)) {
  const [start, partial, done] = ["start", "partial", "done"].map((end) =>
    join(EXCHANGE, `${stage}.${end}`),
  );
  while (!existsSync(start)) await sleep(100);
  const director = readFileSync(start, "utf8").trim();
  let results = "";
  for (const [name, check] of Object.entries(checks)) {
    try {
      await check(director);
      results += `yes ${name}\n`;
    } catch (error) {
      results += `no ${name}: ${String(error).replaceAll(/\s+/g, " ")}\n`;
      await page.screenshot({ path: join(SCREENSHOTS, `failed-${stage}.png`), fullPage: true });
    }
  }
  writeFileSync(partial, results);
  renameSync(partial, done);
}
await browser.close();
