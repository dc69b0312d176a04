/**
 * Builds the site. VitePress gets a copy of the pages in a temporary folder, beside the generated API reference.
 *
 * @module
 */

import { cp, mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pathsIn } from "../files.ts";
import { binaryOf, ROOT } from "../runtimes.ts";
import { step } from "../check/steps.ts";
import { deadLinks } from "./dead_links.ts";
import { firstPageOf } from "./first_page.ts";
import { installTools } from "./install.ts";
import { llmsText } from "./llms.ts";
import { navigationOf, tasksOf } from "./navigation.ts";
import { type Pages, readPages } from "./pages.ts";
import { redirectsOf } from "./redirects.ts";
import { sidebarOf, sitePathOf } from "./sidebar.ts";

const TOOLS = join(ROOT, "tools", "site");

/** The folder of the built site. */
export const OUTPUT: string = join(TOOLS, "dist");

/**
 * Replaces {@link OUTPUT} by a new build. After a failure, that folder stays as it was.
 *
 * @param base The path at which the site will be served, with a slash at both ends.
 * @throws {Error} If a tool fails, or a link is dead.
 */
export async function buildSite(base: string): Promise<void> {
  const pages = await readPages(ROOT);
  const llms = llmsText(pages);
  await installTools(TOOLS);
  // Below the tools, so that the compiled pages find Vue.
  const source = await mkdtemp(join(TOOLS, ".scratch-"));
  const built = join(source, ".vitepress", "dist");
  try {
    await writeSource(source, pages, base);
    await runOnNode("API reference", join(TOOLS, "api.js"), ROOT, join(source, "api"));
    await runOnNode("pages", join(TOOLS, "render.js"), source);
    await writeFile(join(built, "llms.txt"), llms);
    for (const [path, html] of redirectsOf(base)) await write(join(built, path), html);
    await checkLinks(built, base);
    // The links of llms.txt lead to these.
    for (const [path, markdown] of pages) {
      await write(join(built, path), markdown);
    }
    await rm(OUTPUT, { recursive: true, force: true });
    await rename(built, OUTPUT);
  } finally {
    await rm(source, { recursive: true, force: true });
  }
}

async function writeSource(source: string, pages: Pages, base: string): Promise<void> {
  for (const [path, markdown] of pages) {
    await write(join(source, sitePathOf(path)), path === "README.md" ? firstPageOf(markdown) : markdown);
  }
  // The pages get optimized copies. The published Markdown needs the images at their own paths.
  for (const folder of [source, join(source, "public")]) {
    await cp(join(ROOT, "docs", "images"), join(folder, "docs", "images"), { recursive: true });
  }
  const navigation = navigationOf(pages);
  const settings = JSON.stringify({ base, sidebar: sidebarOf(navigation), tasks: tasksOf(navigation) });
  await write(
    join(source, ".vitepress", "config.js"),
    `import { configOf } from "../../config.js";
     import api from "../api/sidebar.json";
     export default configOf({ ...${settings}, api });`,
  );
  await cp(join(TOOLS, "theme"), join(source, ".vitepress", "theme"), { recursive: true });
}

async function runOnNode(name: string, ...args: string[]): Promise<void> {
  if (!await step(name, [binaryOf("node"), ...args])) {
    throw new Error("The site was not built.");
  }
}

async function checkLinks(built: string, base: string): Promise<void> {
  const files = new Map<string, string | undefined>();
  for (const path of await pathsIn(built)) {
    files.set(path, path.endsWith(".html") ? await readFile(join(built, path), "utf8") : undefined);
  }
  const dead = deadLinks(files, base);
  if (dead.length > 0) {
    throw new Error(`The site has dead links:\n${dead.join("\n")}`);
  }
}

async function write(file: string, text: string): Promise<void> {
  await mkdir(dirname(file), { recursive: true });
  await writeFile(file, text);
}
