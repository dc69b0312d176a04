/**
 * Serves all sites in one form: `main.ts FORM`. It runs on a release and on the current code.
 *
 * It prints the errors of its log, and the address of its control port. There it sends lines of JSON: first the addresses of the sites, then for each
 * conversation `"waiting"` if a handler waits, and the events. It reads the lines `resume`, `settle` and `abandon`.
 *
 * @module
 */

import { mkdtempSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { createService, fetchHandler, jsonLogger } from "../../../../mod.ts";
import { startMuon } from "../../../support/command.ts";
import { runningSystem } from "../../../support/running_clock.ts";
import { journal, nextJournal } from "./journal.ts";
import { listen, serveNatively } from "./listen.ts";
import { ownRoutes } from "./routes.ts";
import { shopOf } from "./shop.ts";
import { type Site, sites } from "./sites.ts";

const ANY_PORT = "127.0.0.1:0";
const log = jsonLogger((line) => console.log(`logged ${JSON.parse(line).message}`), { level: "error" });
const CODE = { registry: "memory", broker: "memory", settings: { kv: "memory" }, log };

/** Each form starts a site, and returns its address. A system of its own gives each site its own registry. */
const FORMS: Record<string, (site: Site) => Promise<string>> = {
  async port({ web, edition }) {
    const service = createService({ ...CODE, system: await runningSystem(), web, publicAddress: ANY_PORT });
    if (web === undefined) service.app((app) => app.route("/own", ownRoutes()));
    await service.handle(shopOf(edition)).start();
    return service.publicAddress!;
  },

  native: (site) => FORMS.port!(site),

  async fetchHandler({ web, edition }) {
    const service = createService({ ...CODE, system: await runningSystem(), web }).handle(shopOf(edition));
    const handler = fetchHandler(service);
    await service.start();
    return await serveNatively((request) => handler(request, { clientAddress: "127.0.0.7" }));
  },

  async api({ web, edition }) {
    const system = await runningSystem();
    await createService({ ...CODE, system }).handle(shopOf(edition)).start();
    const file = join(mkdtempSync("web-"), "web.mjs");
    writeFileSync(file, "export default globalThis.web;");
    Object.assign(globalThis, { web });
    const line = `api --api_address ${ANY_PORT} --api_auth none ${web ? `--api_web '${file}'` : ""}`;
    return await startMuon(line, { code: { ...CODE, system } }).printed(/http:\/\/([\d.:]+)/);
  },
};

const addresses: Record<string, string> = {};
const form = process.argv[2]!;
for (const [name, site] of Object.entries(sites(form === "native" ? form : undefined))) {
  addresses[name] = await FORMS[form]!(site);
}

const control = createServer({ noDelay: true }, (socket) => {
  const send = (message: unknown) => socket.write(`${JSON.stringify(message)}\n`);
  const turnPage = (message: unknown) => {
    send(message);
    nextJournal();
    const current = journal;
    current.waiting.then(() => current === journal && send("waiting"));
  };
  turnPage(addresses);
  createInterface(socket).on("line", async (line) => {
    const current = journal;
    if (line === "resume") return current.resume();
    if (line === "settle") await current.settled();
    if (current === journal) turnPage(current.events);
  });
});
console.log(`control port ${await listen(control)}.`);
