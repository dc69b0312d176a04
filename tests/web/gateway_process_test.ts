/** `muon api` as a process of its own: what strangers cannot reach, and calls while a service is replaced. */
// test: slow, on bun
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { z } from "zod";
import { type Context, createService, Method, Service, SILENT, system } from "../../mod.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { startMuon } from "../support/command.ts";
import { type Spawned, spawnOn } from "../support/processes.ts";

const Id = z.object({ id: z.string() });
let undeclared = 0;
const entered = Promise.withResolvers<void>();
const released = Promise.withResolvers<void>();

@Service("shop.orders", { version: "1.0.0" })
class Orders {
  @Method({ input: Id, output: z.string(), http: "GET /orders/:id" })
  get({ id }: { id: string }) {
    return id;
  }

  @Method({ http: "GET /slow" })
  async slow(_: void, ctx: Context) {
    entered.resolve();
    await released.promise;
    ctx.log.debug("released");
  }

  @Method({ input: Id })
  remove(_: { id: string }) {
    undeclared++;
  }

  @Method({ readOnly: true, output: z.number() })
  count() {
    return ++undeclared;
  }
}

let registryAddress: string;
let gateway: Spawned;
let url: string;
const start = async () => {
  const service = createService({ registryAddress, broker: "http", log: SILENT }).handle(Orders);
  await service.start();
  return service;
};
let service: Awaited<ReturnType<typeof start>>;
before(async () => {
  registryAddress = await mkdtemp(join(tmpdir(), "muon-gateway-"));
  service = await start();
  gateway = spawnOn(currentRuntime(), "toolkit/cli/muon.ts", {
    args: ["api", "--api_address", "127.0.0.1:0", "--json"],
    env: { MUON_REGISTRY_ADDRESS: registryAddress },
  });
  url = (await gateway.ready(/"url":"([^"]+)"/))[1]!;
});
after(async () => {
  await gateway.stop("SIGINT");
  await service.stop();
  await rm(registryAddress, { recursive: true });
});

test("nothing that is not declared can be called at the gateway, from any page or program", async () => {
  const methods = [
    "Orders/Remove",
    "Orders/Count",
    "Debug/Stats",
    "Debug/Describe",
    "Debug/Health",
    "Debug/Recent",
  ];
  const paths = [
    ...methods.map((method) => `/shop.orders.${method}`),
    ...["remove", "count", "Orders.Remove", "Debug.Stats", "Debug.Describe"].map((name) =>
      `/shop.orders/${name}`
    ),
    ...[
      "/shop/orders/remove",
      "/orders/remove",
      "/rpc",
      "/registry",
      "/broker",
      "/stats",
      "/-/rpc",
      "/-/registry",
    ],
    ...["/metrics", "/healthz", "/readyz", "/_pub", "/muon.api.Debug/Stats", "/muon.api/stats"],
  ];
  const callers: Record<string, string>[] = [
    {},
    { origin: "https://evil.example" },
    { origin: "null" },
    { origin: "https://evil.example", "content-type": "text/plain" },
    { origin: url },
    { "connect-protocol-version": "1" },
    { "micro-service": "shop.orders", "micro-endpoint": "Orders.Remove", "x-micro-service": "shop.orders" },
    { host: "evil.example" },
  ];
  const body = JSON.stringify({
    id: "1",
    service: "shop.orders",
    method: "Orders.Remove",
    request: { id: "1" },
  });
  for (const path of paths) {
    for (const method of ["GET", "POST", "PUT", "DELETE", "OPTIONS"]) {
      for (const headers of callers) {
        const response = await fetch(`${url}${path}`, {
          method,
          headers: { "content-type": "application/json", ...headers },
          ...(method === "GET" ? {} : { body }),
        });
        const text = await response.text();
        const what = `${method} ${path} ${JSON.stringify(headers)}: ${response.status} ${text}`;
        // A preflight request calls nothing.
        if (method === "OPTIONS" && response.status === 204) continue;
        if (path === "/healthz" && method === "GET" && text === '{"status":"ok"}') continue;
        if (path === "/readyz" && method === "GET" && text === '{"status":"ready"}') continue;
        // `GET /orders/remove` is the declared route with the id "remove".
        if (path === "/orders/remove" && method === "GET" && response.status === 200) continue;
        assert.ok([401, 403, 404, 405, 415].includes(response.status), what);
      }
    }
  }
  assert.equal(undeclared, 0, "a method that is not declared was called");

  // The gateway speaks none of the protocols of the mesh.
  const { platform } = await system();
  const dialed = platform.dialWebSocket(`${url.replace("http", "ws")}/`, { protocol: "muon.v1" });
  await assert.rejects(async () => void (await dialed));
});

test("no call is lost while a service is replaced", async () => {
  let running = true;
  let calls = 0;
  const callers = Array.from({ length: 8 }, async () => {
    while (running) {
      const response = await fetch(`${url}/orders/7`);
      const text = await response.text();
      assert.deepEqual([response.status, text], [200, '"7"'], `${text}\n${gateway.stderr}`);
      calls++;
    }
  });
  const all = Promise.all(callers);
  const more = async () => {
    const before = calls;
    while (calls < before + 50) await Promise.race([new Promise((resolve) => setTimeout(resolve, 5)), all]);
  };
  try {
    for (let n = 0; n < 3; n++) {
      await more();
      const next = await start();
      await service.stop();
      service = next;
      await more();
    }
  } finally {
    running = false;
    await all;
  }
});

test("a gateway that stops finishes its calls", async () => {
  const slow = fetch(`${url}/slow`);
  await entered.promise;
  const stopped = gateway.stop("SIGTERM");
  // It refuses new requests, or does not listen any more.
  while (await fetch(`${url}/orders/7`).then(({ status }) => status === 200, () => false)) continue;
  released.resolve();
  assert.equal((await slow).status, 204);
  assert.equal(await stopped, 0);
});

test("with --tls_client_ca_file, only clients with a certificate get a response", async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    await mkdtemp(join(tmpdir(), "muon-pem-")),
    (path) => rm(path, { recursive: true }),
  );
  let line = "api --api_address :0";
  for (const [name, text] of Object.entries({ cert: SERVER_CERT, key: SERVER_KEY, client_ca: CA_CERT })) {
    await writeFile(join(folder, name), text);
    line += ` --tls_${name}_file '${join(folder, name)}'`;
  }
  const muon = stack.use(startMuon(line, { code: { registryAddress, broker: "memory" } }));
  const order = `${await muon.printed(/https:\S+/)}/orders/7`;
  const { platform } = await system();
  const response = await platform.fetchWith!({ ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY })(order);
  assert.equal(await response.text(), '"7"');
  await assert.rejects(platform.fetchWith!({ ca: CA_CERT })(order));
});
