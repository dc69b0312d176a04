/** An application with a page, an outbox and a workflow, as the binary of docs/guides/single_file.md, in Chromium. */
// test: once
// test: installs
// test: very heavy
// test: posix
import { cp, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { launchChromium } from "../support/chromium.ts";
import { blockWith, Project } from "../support/project.ts";

test("a trial that begins on the page ends after the binary was killed and started again", {
  skip: without("chromium"),
}, async () => {
  await using project = await Project.of("greeter");
  await project.link(["zod", "vite"]);
  await cp(join(ROOT, "tests/fixtures/trials"), project.folder, { recursive: true });
  await project.sh("node node_modules/vite/bin/vite.js build --outDir www");
  const [build] = (await blockWith("docs/guides/single_file.md", "--asset")).split("\n");
  await project.sh(build);
  for (const folder of ["www", "node_modules"]) await rm(join(project.folder, folder), { recursive: true });

  const [port] = await freePorts(1);
  const start = () => project.start(`./site --public_address 127.0.0.1:${port}`);
  await using stack = new AsyncDisposableStack();
  const page = await stack.adopt(await launchChromium(), (chromium) => chromium.close()).newPage();
  const shows = (text: string) =>
    page.waitForFunction(`document.querySelector("pre").textContent === ${JSON.stringify(text)}`);

  await using first = start();
  await first.ready(/muon: trials/);
  await page.goto(`http://localhost:${port}`);
  await page.locator("input").fill("ada");
  await page.click("button");
  await shows("ada: running");
  await first.stop("SIGKILL");

  await using _second = start();
  await shows("ada: ended");
});
