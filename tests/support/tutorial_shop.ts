/** The shop of docs/tutorial.md, as its reader has it at the end. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { ROOT } from "../../tools/runtimes.ts";
import { blocksOf } from "./snippets.ts";

/** Returns the last version of each file by its name, such as `catalog.ts`, `orders.ts` and `web.ts`. */
export async function shopFiles(): Promise<Record<string, string>> {
  const blocks = blocksOf(await readFile(join(ROOT, "docs/tutorial.md"), "utf8"));
  const sources = blocks.filter(({ path }) => path !== undefined && !path.endsWith("_test.ts"));
  return {
    ...Object.fromEntries(sources.map(({ path, code }) => [path, code])),
    // The site of a new project, without its sample service.
    "web.ts": await readFile(join(ROOT, "examples/deploy/web.ts"), "utf8"),
    "muon.json": '{ "namespace": "shop" }\n',
  };
}

/**
 * Writes the shop and further files into a folder of the checkout, where `@muon/muon` is the current source. `folder`
 * is its path from the project's root.
 */
export async function writeShop(more: Record<string, string> = {}) {
  const path = await mkdtemp(join(ROOT, ".scratch-shop-"));
  for (const [name, text] of Object.entries({ ...await shopFiles(), ...more })) {
    await writeFile(join(path, name), text);
  }
  return { folder: basename(path), [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true }) };
}
