/** The drivers with fast servers or none start as users start them, with each version that muon promises. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  DEFAULT_VARIABLES,
  FAST_DRIVERS,
  FLOORS,
  SLOW_DRIVERS,
  testDrivers,
  VERSION_SETS,
} from "../support/drivers.ts";

const MCP = "@modelcontextprotocol/server";
const projectWith = testDrivers(FAST_DRIVERS);

test("each peer dependency has a test", () => {
  const tested = [...FAST_DRIVERS, ...SLOW_DRIVERS].flatMap(({ packages }) => packages);
  assert.deepEqual(new Set([...tested, MCP]), new Set(Object.keys(FLOORS)));
});

for (const versions of VERSION_SETS.filter((versions, at) => at === 0 || MCP in versions)) {
  test(`muon mcp responds with ${versions[MCP] ?? "the newest package"}`, async () => {
    const project = await projectWith(versions);
    const params = {
      protocolVersion: "2025-06-18",
      capabilities: {},
      clientInfo: { name: "test", version: "1" },
    };
    for (const runtime of ["deno run -A", "bun", "node"]) {
      const command = `${runtime} node_modules/@muon/muon/dist/bin/muon.mjs mcp`;
      await using mcp = project.start(command, { env: DEFAULT_VARIABLES });
      mcp.write(`${JSON.stringify({ jsonrpc: "2.0", id: 1, method: "initialize", params })}\n`);
      await mcp.ready(/"serverInfo"/);
      assert.match(mcp.stderr, /^(?:muon mcp: 0 tools.*\n +→ check.*\n)?$/);
    }
  });
}
