/** Two processes of a site are replaced in turn behind the guide's nginx, which repeats no POST that it has sent. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { startNginx } from "../support/nginx.ts";
import { blockWith, Project } from "../support/project.ts";
import { rawRequest } from "../support/raw_http.ts";

const RESTARTS = 50;
const ORDER = { headers: { "content-type": "application/json" }, body: JSON.stringify("x".repeat(2_000)) };

const SITE = `import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Method, run, Service } from "@muon/muon";
import { defineWeb } from "@muon/muon/web";
import { Hono } from "hono";
import * as z from "zod";
let calls = 0;
@Service("front")
class Front {
  @Method({ input: z.string(), http: "POST /version" })
  version() {
    calls++;
    return sleep(10, process.env.VERSION);
  }
}
const app = new Hono().use((_, next) => sleep(10).then(next));
await run(Front, {
  web: defineWeb({ app, server: process.env.SERVER || undefined }),
  publicAddress: "127.0.0.1:" + process.env.SITE_PORT,
  afterStart: () => console.log("serves"),
  afterStop: () => console.log("calls=" + calls),
});
`;

// It reads the body at once, which is the best case for Deno.
const BARE = `import { createServer } from "node:http";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
let calls = 0;
const version = () => (calls++, sleep(20, JSON.stringify(process.env.VERSION)));
const fetch = async (request) => new Response(await request.text().then(version));
const at = { hostname: "127.0.0.1", port: Number(process.env.SITE_PORT) };
const server = globalThis.Bun?.serve({ ...at, fetch }) ?? globalThis.Deno?.serve(at, fetch) ??
  createServer(async (request, response) => response.end(await request.toArray().then(version))).listen(at.port, at.hostname);
process.on("SIGTERM", async () => {
  await (server.stop?.() ?? server.shutdown?.() ?? new Promise((closed) => server.close(closed)));
  console.log("calls=" + calls);
  process.exit();
});
console.log("serves");
`;

/** Returns how many requests were served, how many calls ran, and the statuses of the failed requests. */
async function deploy(project, command, server = "") {
  await using stack = new AsyncDisposableStack();
  const [proxy, ...ports] = await freePorts(3);
  const start = async (version) => {
    const env = { VERSION: `${version}`, SERVER: server, SITE_PORT: `${ports[version % 2]}` };
    const node = stack.use(project.start(command, { env }));
    await node.ready(/serves/);
    return node;
  };
  const running = [await start(0), await start(1)];
  const guide = "docs/guides/public_api.md";
  const upstream = (await blockWith("docs/reference/routes.md", "upstream site")).replace(
    /:808([01])/g,
    (_, at) => `:${ports[at]}`,
  );
  const location = (await blockWith(guide, "proxy_http_version")).replace("127.0.0.1:8080", "site");
  stack.use(
    await startNginx(project.folder, `${upstream} server { listen 127.0.0.1:${proxy}; ${location} }`),
  );
  await until(async () => (await rawRequest(`127.0.0.1:${proxy}`, "no request")).status === 400);
  const served = new Array(RESTARTS + 2).fill(0);
  const lost = [];
  let isOver = false;
  stack.defer(() => void (isOver = true));
  const clients = Array.from({ length: 16 }, async () => {
    while (!isOver) {
      const { status, bytes } = await rawRequest(`127.0.0.1:${proxy}`, "POST /version", ORDER);
      if (status === 200) served[JSON.parse(bytes)]++;
      else lost.push(status);
      await sleep(Math.random() * 40);
    }
  });
  let calls = 0;
  const stop = async (node) => {
    assert.equal(await node.stop("SIGTERM"), 0, node.stderr);
    assert.doesNotMatch(node.stderr, /stopped before everything was finished/);
    calls += Number(/calls=(\d+)/.exec(node.stdout)[1]);
  };
  for (let version = 2; version < served.length; version++) {
    await until(() => served[version - 1] > 20);
    await stop(running.shift());
    running.push(await start(version));
  }
  isOver = true;
  await Promise.all(clients);
  for (const node of running) await stop(node);
  const result = { served: served.reduce((sum, count) => sum + count), calls, lost };
  console.log(command, server, `served ${result.served}, lost ${lost.length}`);
  return result;
}

for (
  const [runtime, command, servers] of [
    ["bun", "./greeter", ["", "native"]],
    ["deno run -A", "deno run -A main.ts", ["", "native"]],
    ["node", "node main.mjs", [""]],
  ]
) {
  test(`a rolling deploy loses no more requests than the bare runtime: ${runtime}`, {
    skip: without("nginx"),
  }, async () => {
    await using project = await Project.of("greeter");
    await project.link(["zod"]);
    await project.write("main.ts", SITE);
    await project.write("bare.mjs", BARE);
    if (runtime === "bun") {
      await project.sh((await blockWith("docs/guides/single_file.md", "--bytecode")).split("\n")[0]);
    }
    if (runtime === "node") {
      await project.sh("bun build main.ts --target node --packages external --outfile main.mjs");
    }
    const bare = await deploy(project, `${runtime} bare.mjs`);
    for (const server of servers) {
      const { served, calls, lost } = await deploy(project, command, server);
      assert.equal(calls, served, "each call has run once, and its response has arrived");
      assert.deepEqual(lost.filter((status) => status !== 502), [], "muon has refused no request");
      // The system resets a connection that arrives just as a port closes, so both counts are random.
      // This is three standard deviations of their difference.
      const noise = 3 * Math.sqrt(lost.length + bare.lost.length);
      assert.ok(
        lost.length <= bare.lost.length + noise,
        `lost ${lost.length}, bare ${bare.lost.length}`,
      );
    }
  });
}
