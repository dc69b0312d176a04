/** The gateways of all releases, with everything exposed, keep outsiders from the operations of a workflow's operators. */
// test: once
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { Workflow, workflows } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../fixtures/tls.ts";
import { spawnOn } from "../support/processes.ts";
import { RELEASES } from "./stored/release.ts";
import { release } from "../support/releases.ts";

const MUON = "toolkit/cli/muon.ts";
const HANDLERS = ["rpc", "api", "http", "proxy", "web"];
const NAMES = [
  "Debug.Workflows",
  "debug.workflows",
  "Debug/Workflows",
  "Debug%2EWorkflows",
  "Workflows",
  "workflows",
]
  .concat(["orderRetry", "OrderRetry", "Shop.OrderRetry", "Shop/OrderRetry"]);
const PREFIXES = ["/shop", "/shop/shop", "/shop.Shop", "/shop/shop.Shop", "/shop/rpc", ""];
const REQUESTS = [
  { workflow: "order", action: "retry", id: "1" },
  { workflow: "order", action: "select", for: "retry" },
  { workflow: "order", action: "failures" },
  { workflow: "order", action: "export", id: "1" },
];

@Service("shop")
class Shop {
  attempts = 0;

  @Workflow({ expose: ["cancel", "resume", "status", "result"] })
  async order(_, flow) {
    await flow.step("ship", () => {
      if (++this.attempts === 1) throw new MuonError("not_found", "A typo");
    });
  }

  @Method({ http: "POST /peer" })
  peer(_, ctx) {
    return ctx.peer.identity === undefined ? "anonymous" : "certified";
  }
}

/** Starts a current service with a failed run. Returns it with the variables that lead a command to it. */
async function startShop(folder, hasCertificates) {
  const home = mkdtempSync(join(folder, "home-"));
  const registryAddress = join(home, "registry");
  const env = { MICRO_REGISTRY: "file", MICRO_REGISTRY_ADDRESS: registryAddress, MICRO_BROKER: "memory" };
  const pems = hasCertificates ? { cert: CLIENT_CERT, key: CLIENT_KEY, ca: CA_CERT } : {};
  for (const [name, text] of Object.entries(pems)) {
    writeFileSync(env[`MICRO_TLS_${name.toUpperCase()}_FILE`] = join(home, name), text);
  }
  const shop = new Shop();
  const options = { registry: "file", registryAddress, broker: "memory", log: SILENT };
  const stack = new AsyncDisposableStack();
  const service = createService({
    ...options,
    settings: { kv: `sqlite://${join(home, "kv.db")}` },
    publicAddress: "127.0.0.1:0",
    ...hasCertificates && { tls: { cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT, clientCa: CA_CERT } },
  }).handle(shop);
  await stack.use(service).start();
  const mesh = stack.use(await connect({ ...options, ...hasCertificates && { tls: pems } }));
  const run = workflows(mesh, "shop").order("1");
  await run.start();
  await assert.rejects(run.result(), /A typo/);
  return { shop, run, env, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

async function post(url, path, body, headers = {}) {
  const response = await fetch(url + path, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
  return { path, status: response.status, text: await response.text() };
}

/** Sends a request under all names by which a gateway might find the endpoint. */
async function* responsesTo(url, request) {
  for (const name of NAMES) {
    for (const prefix of PREFIXES) yield await post(url, `${prefix}/${name}`, request);
    yield await post(url, "/rpc", { service: "shop", method: name, request });
    yield await post(url, "/shop/rpc", { service: "shop", method: name, request });
    yield await post(url, "/shop/", request, {
      "micro-service": "shop",
      "micro-endpoint": name,
      "micro-method": name,
    });
  }
}

const first = release("216e56d");
test("216e56d has no gateway", { skip: first.skip }, () => {
  assert.ok(existsSync(join(first.folder, "mod.ts")) && !existsSync(join(first.folder, "toolkit")));
});

for (const { commit, folder, skip } of RELEASES.map(release)) {
  for (const hasCertificates of [false, true]) {
    const how = hasCertificates ? "has a client certificate" : "runs as the user of the service";
    test(`no outsider retries a run through a gateway of ${commit} that ${how}`, { skip }, async () => {
      await using started = await startShop(folder, hasCertificates);
      const { shop, run, env } = started;
      for (const handler of HANDLERS) {
        const args = ["api", "--api_address=127.0.0.1:0", "--expose=*", "--enable_rpc", "--api_details"];
        await using gateway = spawnOn(currentRuntime(), join(folder, MUON), {
          args: [...args, `--api_handler=${handler}`],
          env,
          cwd: folder,
        });
        await gateway.ready(/muon api on/);
        const [url] = /https?:\S+/.exec(gateway.stdout);
        // The gateway does reach the service, and with its certificate.
        const peer = await post(url, "/rpc", { service: "shop", method: "peer" });
        assert.equal(peer.text, hasCertificates ? '"certified"' : '"anonymous"');
        for (const request of REQUESTS) {
          for await (const { path, status, text } of responsesTo(url, request)) {
            assert.ok(status >= 400 && status < 502, `${handler} ${path}: ${status} ${text}`);
            assert.doesNotMatch(text, /typo|"mark"|"facts"/, `${handler} ${path}`);
          }
        }
      }
      assert.deepEqual([(await run.status()).state, shop.attempts], ["failed", 1]);

      // The same credentials do make an operator of the command.
      await using command = spawnOn(currentRuntime(), join(ROOT, MUON), {
        args: ["workflows", "retry", "shop", "order", "1"],
        env,
      });
      assert.equal(await command.exited, 0, command.stderr);
      await until(() => shop.attempts === 2);
    });
  }
}
