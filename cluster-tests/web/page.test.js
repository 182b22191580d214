// Drives Chromium for the scenario web-page. The scenario changes the cluster and then writes the
// file STAGE.start, with the director whose page to use. This program checks the page, and writes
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
const DESKTOP = { width: 1280, height: 900 };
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
 * Saves the page at both widths and in both colour schemes. It must not scroll sideways.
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
  }
}

function focused() {
  return page.evaluate(() => document.activeElement?.getAttribute("href"));
}

/** @type {Record<string, Record<string, (director: string) => Promise<unknown>>>} */
const STAGES = {
  healthy: {
    "the page shows a healthy cluster and its traffic": async (director) => {
      await page.goto(`http://${readFileSync(join(EXCHANGE, director, "address"), "utf8")}/`);
      await shows(".verdict", "Healthy");
      await shows(".director.active", director === "d1" ? "d2" : "d1");
      await shows(".service[data-key=http] .figure", /^[1-9]/);
      await shows(".service[data-key=http] figcaption", /peak [1-9]/);
      await shows("#events", "vip-taken");
      assert.equal(await page.locator("tr[data-key='http/r1'] .vote .icon.ok").count(), 3);
      await screenshots("healthy");
    },
  },
  failover: {
    "it follows the failover without a reload": async (director) => {
      await shows(".director.active", director);
      await shows(".director.critical", "unreachable");
      await shows(".verdict", "Warning");
      await shows("#events", `${director} took over`);
    },
    "failed servers come first, in words": async () => {
      await shows(".conditions", "http/r2 is down");
      await shows("#matrix tbody tr:first-child", /r2.*down/);
      await screenshots("failover");
    },
    "the keyboard reaches the search and an explanation": async () => {
      await page.keyboard.press("/");
      await page.keyboard.type("http/r2");
      await page.locator("#matrix tbody tr:nth-child(2)").waitFor({ state: "detached" });
      for (let tabs = 0; (await focused()) !== "#server/http/r2"; tabs++) {
        assert.ok(tabs < 30);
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
      await page.locator(".box.vip").first().click();
      await shows("dialog", `active on ${director}`);
      await shows("dialog dl", "cannot take over");
      await page.getByRole("button", { name: "Close" }).click();
    },
  },
  markup: {
    "markup in a probe's output stays text": async () => {
      await shows(".conditions", MARKUP);
      await page.locator("#matrix a", { hasText: "odd/r1" }).click();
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
  large: {
    "5,000 servers are paged, sorted and searched": async () => {
      await shows("#matrix", /Showing 20 of 5,0\d\d/);
      await shows("#matrix tbody tr:nth-child(-n+3)", /m4321.*drained/);
      await screenshots("large");
      await page.getByRole("button", { name: "Show more servers" }).click();
      await shows("#matrix", "Showing 60 of");
      await page.getByRole("searchbox").fill("M4999");
      await shows("#matrix tbody tr:only-child", "many/m4999");
      await page.getByRole("searchbox").fill("");
      await shows("#matrix", "Showing 60 of");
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
