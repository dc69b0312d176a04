// test: once
/** Services on workerd beside processes: `examples/tickets` with `muon os`, and NATS over WebSocket. */
// test: posix
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { freePorts, startServer } from "../../tools/servers/server.ts";
import { spawnProgram } from "../support/processes.ts";
import { SECRET } from "../support/worlds/edge_system.ts";
import { startWorkers } from "../support/miniflare.ts";
import { blockWith, Project } from "../support/project.ts";
import { bookAt, TICKETS } from "../support/tickets.ts";

const { default: WORKERD } = createRequire(import.meta.url)("workerd");
const MUON = "node node_modules/@muon/muon/dist/bin/muon.mjs";

/** Without miniflare, so that the test can kill workerd itself. */
const config = (port, variables) =>
  `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [(name = "main", worker = .accounts), (name = "internet", network = (allow = ["local"]))],
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
);
const accounts :Workerd.Worker = (
  modules = [(name = "worker.js", esModule = embed "worker.js")],
  bindings = [${Object.entries(variables).map(([name, text]) => `(name = "${name}", text = "${text}")`)}],
  compatibilityDate = "2026-07-01",
  compatibilityFlags = ["nodejs_compat"],
);
`;

test(
  "examples/tickets has accounts on workerd, and loses no event when that is killed",
  { timeout: 300_000 },
  async () => {
    await using project = await Project.of("tickets");
    await project.link(["zod", "jose"]);
    await using stack = new AsyncDisposableStack();
    const [osPort, edgePort] = await freePorts(2);
    const env = { MUON_EDGE_SECRET: SECRET };
    const start = (command) => stack.use(project.start(command, { env }));
    const muon = (command) => project.sh(`${MUON} ${command}`, { env });

    const os = start(`${MUON} os --server_address 127.0.0.1:${osPort}`);
    await os.ready(/muon os on/);
    const account = await project.sh(
      (await blockWith(TICKETS, "Account.Create")).replaceAll("bin/muon", MUON),
      { env },
    );
    await project.sh(await blockWith(TICKETS, "accounts_worker.ts"));
    await project.write(
      "config.capnp",
      config(edgePort, {
        ...env,
        MICRO_REGISTRY: `muon:http://127.0.0.1:${osPort}`,
        MICRO_SERVER_ADVERTISE: `http://127.0.0.1:${edgePort}`,
        MUON_DISCOVERY_ID: "accounts",
        MUON_DISCOVERY_SECRET: /"secret":\s*"(.*?)"/.exec(account)[1],
        MICRO_KV: "muon",
      }),
    );
    const startEdge = async () => {
      const workerd = stack.use(
        spawnProgram(WORKERD, { args: ["serve", "config.capnp", "--control-fd=1"], cwd: project.folder }),
      );
      await workerd.ready(/"event":"listen"/);
      return workerd;
    };
    const mailed = (workerd, mail) =>
      until(() => (workerd.stdout + workerd.stderr).includes(`MAIL ada: ${mail}`)).catch(() =>
        assert.fail(`no mail "${mail}":\n${workerd.stdout}${workerd.stderr}\n${os.stderr}`)
      );

    const first = await startEdge();
    const health = await fetch(`http://127.0.0.1:${edgePort}/healthz`);
    assert.equal(health.status, 200, `${await health.text()} ${first.stderr}`);
    for (const name of ["catalog", "payments", "bookings"]) {
      await start(`bun ${name}.ts`).ready(
        /muon: \w+ 1\.0\.0/,
      );
    }
    const gateway = start(
      `${(await blockWith(TICKETS, "muon api")).trim().replace("bin/muon", MUON)} --api_address 127.0.0.1:0`,
    );
    const [url] = await gateway.ready(/http:\/\/127\.0\.0\.1:\d+/);
    await bookAt(url);
    await mailed(first, "booked A1");
    await mailed(first, "reminder A1");

    await muon("health accounts");
    const login = { user: "ada", password: "12345678" };
    const token = JSON.parse(await muon(`call accounts Accounts.Login '${JSON.stringify(login)}' --json`));
    const headers = { "content-type": "application/json", authorization: `Bearer ${token}` };
    const trace = "0af7651916cd43dd8448eb211c80319c";
    const book = async (seat, more = {}) => {
      const send = async (method, path, input) => {
        const response = await fetch(url + path, {
          method,
          headers: { ...headers, ...more },
          body: JSON.stringify(input),
        });
        assert.ok(response.ok, await response.text());
      };
      await send("PUT", `/shows/jazz/holds/${seat}`, {});
      await send("POST", "/bookings", { show: "jazz", seat, card: "good" });
    };
    await first.stop("SIGKILL");
    await book("B1");
    await book("B2", { traceparent: `00-${trace}-b7ad6b7169203331-01` });
    await until(() => os.stderr.includes("they wait for it"));

    // It gets no request but the pushes.
    const second = await startEdge();
    for (const mail of ["booked B1", "booked B2", "reminder B1", "reminder B2"]) await mailed(second, mail);
    const shown = await muon(`trace ${trace}`);
    assert.match(shown, /Bookings\.Book[^]*accounts.*booking\.confirmed/, shown);
    assert.doesNotMatch(first.stderr + second.stderr + os.stderr, /\berror\b/i);
    await muon("doctor");
  },
);

for (const broker of ["nats", "jetstream"]) {
  test(`workerd publishes to ${broker} over WebSocket, from requests at the same time`, {
    skip: without("nats"),
  }, async () => {
    await using server = await startServer("nats-websocket");
    let heard = 0;
    const options = { name: "bell", registry: "memory", broker, brokerAddress: server.url, log: SILENT };
    await using bell = createService(options).subscribe("rung", () => void heard++, {
      queue: "q",
      durable: false,
    });
    await bell.start();
    const variables = { MICRO_BROKER: `${broker}:${server.url}` };
    await using door = await startWorkers([{ name: "door", main: "tests/fixtures/edge/nats.ts", variables }]);
    const ring = async () => await (await fetch(`${door.url}/ring`)).text();
    assert.deepEqual(
      [await ring(), ...await Promise.all([ring(), ring(), ring()])],
      ["1", "1", "1", "1"],
      door.output(),
    );
    await until(() => heard === 4);
  });
}

test("a process proves itself to workerd when it opens a WebSocket", async () => {
  const variables = { MUON_EDGE_SECRET: SECRET };
  await using door = await startWorkers([{ name: "door", main: "tests/fixtures/edge/nats.ts", variables }]);
  const health = async (settings) => {
    await using mesh = await connect({ registry: "memory", broker: "memory", settings, log: SILENT });
    return await mesh.call("door", "Debug.Health", undefined, {
      address: door.url.replace("http", "ws"),
      retries: 0,
    });
  };
  assert.equal((await health({ edge_secret: SECRET })).status, "ok");
  await assert.rejects(health({}), /403/);
});
