/**
 * Bundles a Worker with the built package, as wrangler does with `--minify`, and measures it on workerd.
 *
 *   load.ts muon|lean|hono route|middleware|store|shop
 */
import { build, stop } from "esbuild";
import { cp, mkdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { shopFiles } from "../../tests/support/tutorial_shop.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { BROWSER_HEADERS } from "../browser_headers.ts";
import { installMuon } from "../cold_start/app.ts";
import { measure, settings } from "../load.ts";
import { measureWorker } from "./requests.ts";

/** The isolates whose first request is measured, and one more that warms the process. */
const ISOLATES = 16;
/** The entry file of the tutorial's shop. */
const SHOP = `import { cloudflare } from "@muon/muon/cloudflare";
import { Catalog } from "./catalog.ts";
import { Orders } from "./orders.ts";
import web from "./web.ts";

const app = cloudflare([Catalog, Orders], { web });
export default app;
export const { internal, MuonObject } = app;`;

const [framework, worker] = process.argv.slice(2);
const { calls, directory } = settings();
const modules = join(directory, "node_modules");
await mkdir(modules);
for (const name of ["hono", "jose", "zod"]) {
  await symlink(join(ROOT, "node_modules", name), join(modules, name));
}
if (framework !== "hono") await installMuon(modules);
await cp(join(ROOT, "bench", "edge", "workers"), directory, { recursive: true });
const isShop = worker === "shop";
for (const [name, text] of Object.entries(isShop ? { ...await shopFiles(), "muon_shop.ts": SHOP } : {})) {
  await writeFile(join(directory, name), text);
}
const { outputFiles: [bundle] } = await build({
  entryPoints: [join(directory, `${framework}_${worker}.ts`)],
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  conditions: ["workerd", "worker", "browser"],
  define: { "import.meta.main": "false" },
  write: false,
});
await stop();

await measure(async () => ({
  calls,
  bytes: bundle!.contents.length,
  ...await measureWorker(
    {
      code: bundle!.text,
      count: ISOLATES,
      hasObject: worker === "store" || isShop,
      hasQueue: isShop,
      directory,
    },
    { calls, isShop, headers: worker === "middleware" ? BROWSER_HEADERS : {} },
  ),
}));
