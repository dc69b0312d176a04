/** The checkout has Hono 4, so only an installed package shows what `notFound` gets with Hono 5. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { builtPackage } from "./support/package.ts";
import { Project } from "./support/project.ts";

const PROGRAM = `
import { createService, SILENT } from "@muon/muon";

const service = createService({ name: "site", registry: "memory", broker: "memory", address: "127.0.0.1:0", log: SILENT })
  .app((app) => app.notFound((context) => context.json(context.req.matchedRoutes, 404)));
await service.start();
const response = await fetch("http://" + service.address + "/missing");
console.log(response.status + " " + await response.text());
await service.stop();
`;

test("with Hono 5, a request that matches no route has the members of Hono 4", async () => {
  await using project = await Project.of("greeter");
  await project.sh(`bun add ${(await builtPackage()).tarball} hono@5`);
  await project.write("not_found.mjs", PROGRAM);
  assert.equal(await project.sh("bun not_found.mjs"), "404 []\n");
});
