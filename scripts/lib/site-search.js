// Checks that operators' searches find the right page, with the built site's own index, search
// library and options. scripts/site runs it with the site's folder.
const { readdirSync } = require("node:fs");
const { resolve } = require("node:path");

const FIRST_HITS = 3;
const SEARCHES_BY_PAGE = {
  clouds: ["AWS", "Elastic IP"],
  "common-setups": [
    "active-active",
    "active-active pair",
    "proxy binds only the VIP",
    "bind VIP",
    "ip_nonlocal_bind",
    "send from VIP",
  ],
  databases: ["Patroni"],
  install: ["uninstall"],
  reload: ["reload"],
  "server-failures": ["backup server", "maintenance page"],
  services: [
    "DNS",
    "DNS on TCP and UDP",
    "scheduler",
    "choosing a scheduler",
    "round robin",
    "sticky sessions",
    "session affinity",
    "persistence",
  ],
  troubleshooting: ["split brain", "both MASTER", "hook did not run"],
};

/** Loads one of the site's scripts, whose names end in a hash. */
function load(prefix) {
  const site = process.argv[2];
  const file = readdirSync(site).find((name) => name.startsWith(prefix));
  return require(resolve(site, file));
}

const search = {};
globalThis.window = { search };
load("searchindex");
const index = load("elasticlunr").Index.load(search.index);

for (const [page, queries] of Object.entries(SEARCHES_BY_PAGE)) {
  for (const query of queries) {
    const hits = index.search(query, search.search_options).slice(0, FIRST_HITS);
    const urls = hits.map((hit) => search.doc_urls[hit.ref]);
    if (!urls.some((url) => url.startsWith(`${page}.html`))) {
      console.error(`"${query}" should find ${page}.html, but finds: ${urls.join(", ") || "nothing"}`);
      process.exitCode = 1;
    }
  }
}
