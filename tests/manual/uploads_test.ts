/** The uploads of docs/guides/public_api.md run no scripts in Chromium. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { launchChromium } from "../support/chromium.ts";
import { blockWith, Project } from "../support/project.ts";

const block = (text) => blockWith("docs/guides/public_api.md", text);
const MAIN = `
  import { run } from "@muon/muon";
  import { defineWeb } from "@muon/muon/web";
  import { app } from "./app.ts";
  import { Photos } from "./photos.ts";
  await run(Photos, { web: defineWeb({ server: "native", app }) });`;
const UPLOADS = {
  script: ["text/javascript", "document.documentElement.id = 'ran'"],
  page: ["text/html", '<html id="safe"><script src="script"></script>'],
  image: ["image/svg+xml", '<svg xmlns="http://www.w3.org/2000/svg" id="safe"><script href="script"/></svg>'],
};

test(
  "an uploaded page runs scripts only if its method sets a policy",
  { skip: without("chromium") },
  async () => {
    await using project = await Project.of("greeter");
    await project.link(["zod"]);
    await project.write("main.ts", MAIN);
    await using stack = new AsyncDisposableStack();
    const page = await stack.adopt(await launchChromium(), (opened) => opened.close()).newPage();

    async function outcome(photos, app) {
      await project.write("photos.ts", photos);
      await project.write("app.ts", app);
      const [port] = await freePorts(1);
      await using service = project.start(`bun main.ts --public_address 127.0.0.1:${port}`);
      await service.ready(/muon: shop.photos/);
      const url = `http://127.0.0.1:${port}/photos`;
      const ids = [];
      for (const [sku, [type, text]] of Object.entries(UPLOADS)) {
        const body = JSON.stringify({ sku, photo: { data: btoa(text), type, name: "" } });
        assert.ok(
          (await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body })).ok,
        );
        if (sku === "script") continue;
        await page.goto(`${url}/${sku}`);
        ids.push(await page.evaluate("document.documentElement.id"));
      }
      await service.stop("SIGTERM");
      return ids.join(" ");
    }

    const photos = await block("class Photos");
    const withSecureHeaders = `
    import { Hono } from "hono";
    import { secureHeaders } from "hono/secure-headers";
    export const app = new Hono().use(secureHeaders({ contentSecurityPolicy: { defaultSrc: ["'self'"] } }));`;
    const withoutApp = "export const app = undefined;";
    for (const app of [withoutApp, withSecureHeaders]) assert.equal(await outcome(photos, app), "safe safe");
    const withOwnPolicy = photos.replace(
      "get({ sku }: { sku: string }) {",
      `get({ sku }, ctx) { ctx.setHeader({ "content-security-policy": "default-src 'self'" });`,
    );
    assert.equal(await outcome(withOwnPolicy, withoutApp), "ran ran");
  },
);
