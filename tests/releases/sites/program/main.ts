/**
 * Serves all sites in one form: `main.ts FORM`. It runs on a release and on the current code.
 *
 * It prints the address of its control port. There it sends lines of JSON: first the addresses of the sites, then for each
 * conversation `"waiting"` if a handler waits, and the events. It reads the lines `resume`, `settle` and `abandon`.
 *
 * @module
 */

import { once } from "node:events";
import { mkdtempSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { createService, fetchHandler, SILENT } from "../../../../mod.ts";
import { startMuon } from "../../../support/command.ts";
import { runningSystem } from "../../../support/running_clock.ts";
import { journal, nextJournal } from "./journal.ts";
import { shopOf } from "./shop.ts";
import { type Site, sites } from "./sites.ts";

const ANY_PORT = "127.0.0.1:0";
const CODE = { registry: "memory", broker: "memory", settings: { kv: "memory" }, log: SILENT };

/** Listens with the runtime's own server, and returns its address. */
async function listen(fetch: (request: Request) => Promise<Response>): Promise<string> {
  const { Bun, Deno } = globalThis as never;
  const where = { hostname: "127.0.0.1", port: 0 };
  if (Bun) return Bun.serve({ ...where, fetch, idleTimeout: 0, development: false }).url.host;
  if (Deno) return `127.0.0.1:${Deno.serve({ ...where, onListen() {} }, fetch).addr.port}`;
  const server = (await import("@hono/node-server")).serve({ ...where, fetch });
  await once(server, "listening");
  return `127.0.0.1:${server.address().port}`;
}

/** Each form starts a site, and returns its address. A system of its own gives each site its own registry. */
const FORMS: Record<string, (site: Site) => Promise<string>> = {
  async port({ web, edition }) {
    const service = createService({ ...CODE, system: await runningSystem(), web, publicAddress: ANY_PORT });
    await service.handle(shopOf(edition)).start();
    return service.publicAddress!;
  },

  async fetchHandler({ web, edition }) {
    const service = createService({ ...CODE, system: await runningSystem(), web }).handle(shopOf(edition));
    const handler = fetchHandler(service);
    await service.start();
    return await listen((request) => handler(request, { clientAddress: "127.0.0.7" }));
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
for (const [name, site] of Object.entries(sites())) addresses[name] = await FORMS[process.argv[2]!]!(site);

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
}).listen(0, "127.0.0.1", () => console.log(`control port 127.0.0.1:${control.address().port}.`));
