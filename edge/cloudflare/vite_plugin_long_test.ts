/** A page and the API reference under Cloudflare's Vite plugin, in Chromium. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { blockWith, Project } from "../../tests/support/project.ts";
import { offline } from "../../tests/support/wrangler.ts";

const VITE = "node node_modules/vite/bin/vite.js";
const block = (text) => blockWith("docs/guides/cloudflare.md", text);
const FILES = {
  "worker.ts": `
    import { Method, Service } from "@muon/muon";
    import { cloudflare } from "@muon/muon/cloudflare";
    import { defineWeb, docsPage, openApiDocument, staticFiles } from "@muon/muon/web";

    @Service("notes")
    class Notes {
      @Method({ http: "GET /me" })
      me() {
        return "Ada";
      }
    }
    const handlers = [openApiDocument, docsPage, staticFiles("dist", { fallback: "index.html" })];
    export default cloudflare(Notes, { web: defineWeb({ handlers }) });`,
  "tsconfig.json": '{ "compilerOptions": { "experimentalDecorators": true } }',
  "index.html": '<link rel="stylesheet" href="/linked.css"><script type="module" src="/page.js"></script>',
  "page.js": `
    import * as z from "zod";
    import "./imported.css";
    import greeting from "./$greeting.txt?raw";
    document.title = greeting + z.string().parse(await (await fetch("/me")).json());`,
  "$greeting.txt": "Hello ",
  "linked.css": "body { margin-top: 1px }",
  "imported.css": "body { margin-left: 2px }",
  "public/.hidden.txt": "secret",
  "public/@id/.hidden.txt": "secret",
};

test(
  "a page loads in development and after a build, without hidden files",
  { skip: without("chromium") },
  async () => {
    await using project = await Project.of("greeter");
    const options = { env: { ...offline(project), NO_COLOR: "1", NODE_ENV: "" } };
    await project.sh("npm install @cloudflare/vite-plugin@1.72 vite@8 wrangler@4 zod@4", options);
    await project.link([]);
    await mkdir(join(project.folder, "public", "@id"), { recursive: true });
    for (const [name, text] of Object.entries(FILES)) await project.write(name, text);
    await project.write("vite.config.js", await block("vite-plugin"));
    const worker = '"name": "notes", "main": "worker.ts", "compatibility_date": "2026-07-01"';
    await project.write("wrangler.jsonc", `{ ${worker}, ${await block('"assets"')} }`);
    await project.sh(`${VITE} build`, options);
    await using chromium = await launchChromium();

    for (const command of ["dev", "preview"]) {
      await using stack = new AsyncDisposableStack();
      const [port] = await freePorts(1);
      const url = `http://127.0.0.1:${port}`;
      const started = project.start(`${VITE} ${command} --host 127.0.0.1 --port ${port}`, options);
      // If Vite is killed, workerd stays.
      await stack.adopt(started, async (vite) => void await vite.stop()).ready(/Local:/);
      const page = stack.use(await chromium.newPage());
      await page.goto(`${url}/notes/7`);
      await page.waitForFunction('document.title === "Hello Ada"');
      assert.equal(await page.evaluate("getComputedStyle(document.body).margin"), "1px 8px 8px 2px");
      await page.goto(`${url}/docs`);
      await page.waitForFunction('document.body.innerText.includes("/me")');
      const hidden = ["/.hidden.txt", "/node_modules/..%2F.hidden.txt"];
      if (command === "preview") hidden.push("/@id/.hidden.txt");
      for (const path of hidden) assert.equal((await fetch(url + path)).status, 404, `${command} ${path}`);
    }
  },
);
