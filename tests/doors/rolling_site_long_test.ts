/** Two processes of a site are replaced in turn behind nginx, under load, on each server. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { startNginx } from "../support/nginx.ts";
import { blockWith, Project } from "../support/project.ts";
import { rawRequest } from "../support/raw_http.ts";

const SOURCE = `import process from "node:process";
import { Method, run, Service } from "@muon/muon";
import { defineWeb } from "@muon/muon/web";
import { Hono } from "hono";
let calls = 0;
@Service("front", { edition: 2027 })
class Front {
  @Method({ http: "POST /version" })
  version() {
    calls++;
    return new Promise((done) => setTimeout(done, 20, process.env.VERSION));
  }
}
const web = defineWeb({ app: new Hono(), server: process.env.SERVER || undefined });
await run(Front, { web, afterStart: () => console.log("serves"), afterStop: () => console.log("calls=" + calls) });
`;

for (
  const [command, server] of [["./greeter", ""], ["./greeter", "native"], ["deno run -A main.ts", "native"]]
) {
  test(
    `a rolling deploy runs each request once: ${command} ${server}`,
    { skip: without("nginx") },
    async () => {
      await using project = await Project.of("greeter");
      await using stack = new AsyncDisposableStack();
      await project.link([]);
      await project.write("main.ts", SOURCE);
      if (command === "./greeter") {
        await project.sh((await blockWith("docs/guides/single_file.md", "--bytecode")).split("\n")[0]);
      }
      const [proxy, ...nodes] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
      const start = async (version) => {
        const env = { VERSION: `${version}`, SERVER: server };
        const node = stack.use(project.start(`${command} --public_address ${nodes[version % 2]}`, { env }));
        await node.ready(/serves/);
        return node;
      };
      const running = [await start(0), await start(1)];
      // nginx repeats only a request that was refused, or whose connection has broken.
      const http = `upstream localhost { ${
        nodes.map((node) => `server ${node} max_fails=0;`).join(" ")
      } keepalive 8; }
      server { listen ${proxy}; location / {
        proxy_pass http://localhost; proxy_http_version 1.1; proxy_set_header Connection "";
        proxy_next_upstream error http_503 non_idempotent;
      } }`;
      stack.use(await startNginx(project.folder, http));
      const counts = new Map();
      let isOver = false;
      stack.defer(() => void (isOver = true));
      const clients = Array.from({ length: 16 }, async () => {
        while (!isOver) {
          const { status, bytes } = await rawRequest(proxy, "POST /version", { body: "{}" });
          counts.set(`${status} ${bytes}`, (counts.get(`${status} ${bytes}`) ?? 0) + 1);
        }
      });
      let calls = 0;
      const stop = async (node) => {
        assert.equal(await node.stop("SIGTERM"), 0, node.stderr);
        calls += Number(/calls=(\d+)/.exec(node.stdout)[1]);
      };
      for (let version = 2; version < 8; version++) {
        await until(() => counts.get(`200 "${version - 1}"`) > 100);
        await stop(running.shift());
        running.push(await start(version));
      }
      isOver = true;
      await Promise.all(clients);
      assert.deepEqual([...counts].filter(([outcome]) => !/^200 "\d"$/.test(outcome)), []);
      for (const node of running) await stop(node);
      assert.equal(calls, counts.values().reduce((sum, count) => sum + count));
    },
  );
}
