/** Each kind of long call, at each server and over real ports, ends when its key, its token or its rule is taken away. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocket, WebSocketServer } from "ws";
import { system as edgeSystem } from "../../edge/mod.ts";
import { connect, createService, Method, Service, SILENT, system } from "../../mod.ts";
import { allow, allowPublic, auth } from "../../os/mod.ts";
import { RECHECK_INTERVAL } from "../../runtime/server/internal/rechecks.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { startMuon } from "../support/command.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { openEdge } from "../support/edge.ts";

const ENDED = /permission for this call has ended/;
const CUT = /^cut off$/;
const RULE = { id: "all", scope: "*", service: "*", endpoint: "*", access: "granted", priority: 0 };
let running = 0;

async function runUntil(source, event) {
  running++;
  await once(source, event).catch(() => {});
  running--;
}

@Service("shop")
class Shop {
  @Method({ http: "GET /open", interceptors: [allowPublic] })
  async *open(_, ctx) {
    yield 1;
    await runUntil(ctx.signal, "abort");
  }

  @Method({ readOnly: true, timeout: 60_000, interceptors: [allowPublic] })
  async *late(_, ctx) {
    yield await runUntil(ctx.signal, "abort");
  }

  @Method({ http: "GET /guarded", interceptors: [allow()] })
  async *guarded(_, ctx) {
    yield* this.open(_, ctx);
  }
}

function read(url, headers, body) {
  const post = {
    method: "POST",
    body: JSON.stringify(body),
    headers: { ...headers, "content-type": "application/json" },
  };
  return fetch(url, body ? post : { headers }).then((response) => response.text()).catch(() => "cut off");
}

/** Returns the last message of a WebSocket. */
function talk(url, headers) {
  const socket = new WebSocket(url.replace("http", "ws"), { headers });
  let last = "cut off";
  socket.on("open", () => socket.send("{}")).on("message", (data) => last = String(data)).on(
    "error",
    () => {},
  );
  return new Promise((resolve) => socket.on("close", () => resolve(last)));
}

/** Registers a plain web server whose responses never end. */
async function startWebServer(registry) {
  const server = createServer(({ url }, response) => {
    if (url !== "/late") response.write("1");
    void runUntil(response, "close");
  });
  new WebSocketServer({ server }).on("connection", (socket) => runUntil(socket, "close"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const nodes = [{ id: "a", address: `127.0.0.1:${server.address().port}`, metadata: {} }];
  await registry.register({ name: "chat", version: "1", metadata: {}, endpoints: [], nodes }, {
    ttl: 600_000,
  });
  return { [Symbol.dispose]: () => server.close().closeAllConnections() };
}

test("long calls last until their permission is taken away", { timeout: 120_000 }, async () => {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "muon-streams-"));
  stack.defer(() => rmSync(folder, { recursive: true }));
  const keys = join(folder, "keys");
  writeFileSync(keys, `partner ${createHash("sha256").update("k1").digest("hex")}`);
  const shared = { settings: { kv: "memory:" }, log: SILENT };
  const code = { ...shared, registry: "memory", broker: "memory" };
  const service = stack.use(
    createService({ ...code, web: defineWeb(), publicAddress: "127.0.0.1:0" }).handle(Shop),
  );
  await service.start();
  stack.use(await startWebServer(service.registry));
  const tokens = service.use(auth);
  await tokens.setRule(RULE);
  await tokens.setRule({ ...RULE, id: "sidecar", service: "muon.sidecar" });
  const serve = (name, flags) => {
    const line =
      `${name} --${name}_address 127.0.0.1:0 --${name}_auth keys:${keys},auth: --${name}_rules ${flags}`;
    return stack.use(startMuon(line, { code })).printed(/(http:\/\/[\d.:]+)/);
  };
  const api = await serve("api", "--api_handler web --expose chat");
  const sidecar = await serve("sidecar", "--expose shop --allow_changes");
  const mcp = await serve("mcp", "--expose shop");
  const [{ nodes: [{ metadata: { public: publicUrl } }] }] = await service.registry.getService("shop");
  // Processes with the same clock share the store in memory.
  const isolate = openEdge(Shop, { ...shared, system: { ...edgeSystem(), clock: (await system()).clock } });
  const revoked = await tokens.issue({ id: "ada" });
  const callers = {
    key: { "x-api-key": "k1" },
    token: { authorization: `Bearer ${revoked}` },
    rule: { authorization: `Bearer ${await tokens.issue({ id: "bob", scopes: ["guest"] })}` },
  };

  const open = new Set();
  const results = [];
  const expect = (name, result, ending = ENDED) => {
    open.add(name);
    results.push(result.then((text) => (open.delete(name), { name, text, ending })));
  };
  const cookie = { cookie: `__Host-muon-token=${revoked}` };
  expect("cookie at the gateway", read(`${api}/open`, cookie));
  expect("cookie at the public port", read(`${publicUrl}/guarded`, cookie));
  expect("query of a socket", talk(`${api}/open?access_token=${revoked}`, {}));
  expect("socket at /broker", talk(`${sidecar}/broker?topic=news`, callers.key));
  expect("socket at /registry", talk(`${sidecar}/registry`, callers.token));
  for (const [by, headers] of Object.entries(callers)) {
    expect(`${by}: gateway`, read(`${api}/open`, headers));
    expect(`${by}: socket`, talk(`${api}/open`, headers));
    expect(`${by}: proxied wait`, read(`${api}/chat/late`, headers));
    expect(`${by}: proxied stream`, read(`${api}/chat/feed`, headers), CUT);
    expect(`${by}: proxied socket`, talk(`${api}/chat/feed`, headers), CUT);
    expect(`${by}: sidecar`, read(`${sidecar}/shop/open`, headers, {}));
    expect(`${by}: command`, read(`${sidecar}/-/command`, headers, { args: ["call", "shop", "open"] }));
    const tool = { jsonrpc: "2.0", id: 1, method: "tools/call", params: { name: "shop_late" } };
    expect(`${by}: tool`, read(`${mcp}/mcp`, headers, tool));
    if (by === "key") continue;
    expect(`${by}: public port`, read(`${publicUrl}/guarded`, headers));
    const request = new Request("https://shop.example/guarded", { headers });
    expect(`${by}: edge`, (await isolate.fetch(request, {}, { waitUntil() {} })).text());
    for (const transport of [undefined, "http", "grpc"]) {
      const mesh = stack.use(await connect({ ...code, transport }));
      const call = mesh.call("shop", "Shop.Guarded", undefined, { metadata: headers });
      expect(`${by}: transport ${transport}`, Array.fromAsync(call).catch(({ detail }) => detail));
    }
  }
  assert.equal(await Promise.race([...results, sleep(1.5 * RECHECK_INTERVAL)]), undefined);

  writeFileSync(keys, "");
  await tokens.revoke(revoked);
  for (const name of ["shop", "chat"]) {
    await tokens.setRule({ ...RULE, id: name, service: name, scope: "guest", access: "denied", priority: 1 });
  }
  await Promise.race([Promise.all(results), once(AbortSignal.timeout(10_000), "abort")]);
  assert.deepEqual([...open], []);
  for (const { name, text, ending } of await Promise.all(results)) {
    assert.match(text, ending, `${name}: ${text}`);
  }
  await until(() => running === 0);
});
