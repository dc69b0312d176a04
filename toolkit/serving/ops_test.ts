/** The paths for operators at the servers of `muon`. */
import assert from "node:assert/strict";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { z } from "zod";
import { freePort } from "../../bench/peers/peer.ts";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { startMuon } from "../../tests/support/command.ts";
import { startSlack } from "../../tests/support/fakes/chat_servers.ts";

@Service("shop")
class Shop {
  @Method({ input: z.object({ id: z.int() }), http: "GET /orders/:id" })
  order() {}

  @Method()
  ping() {}
}

@Service("status")
class Status {
  @Method({ output: z.string(), http: "GET /healthz" })
  health() {
    return "mine";
  }

  @Method({ output: z.string(), http: "GET /stats" })
  stats() {
    return "mine";
  }
}

const code = { ...inMemory(), log: SILENT };
const shop = createService(code).handle(Shop);
await shop.start();
after(() => shop.stop());

/** Not `fetch`, which cannot set `Host`. */
function ask(url: string, headers = {}) {
  return new Promise((resolve, reject) =>
    get(
      url,
      { headers, agent: false },
      async (response) => resolve([response.statusCode, await text(response)]),
    )
      .on("error", reject)
  );
}

async function serve(line: string) {
  const muon = startMuon(line, { code });
  return Object.assign(muon, { url: await muon.printed(/http:\/\/127\.0\.0\.1:\d+/) });
}

const TOKEN = "0123456789abcdef";
const SERVERS = {
  api: "--api_auth acme.auth",
  web: `--web_token ${TOKEN}`,
  sidecar: `--sidecar_token ${TOKEN}`,
  mcp: `--mcp_token ${TOKEN}`,
};

for (const [name, guard] of Object.entries(SERVERS)) {
  test(`muon ${name} tells a load balancer that it is well, and has numbers only on request`, async () => {
    for (const flag of ["", "--enable_stats"]) {
      await using server = await serve(`${name} --${name}_address :0 ${guard} ${flag}`);
      const balancer = { host: "10.1.2.3", "x-forwarded-for": "10.0.0.1" };
      assert.deepEqual(await ask(`${server.url}/healthz`, balancer), [200, '{"status":"ok"}']);
      await ask(`${server.url}/orders/1`);
      const [status, body] = await ask(`${server.url}/metrics`);
      if (flag === "") assert.notEqual(status, 200);
      else assert.match(body, /^muon_http_requests_total\{route="[^"]+",code="401"\} 1$/m);
    }
  });
}

test("the gateway counts by route and status, with refusals, and shows that only to this machine", async () => {
  await using api = await serve(
    "api --api_address :0 --enable_stats --expose shop --api_rate 4/h --api_trusted_proxies 0",
  );
  for (const path of ["/orders/1", "/orders/2?a=b", "/orders/x", "/none/1", "/none/2", "/healthz"]) {
    await ask(api.url + path);
  }
  for (const _ of [1, 2]) await (await fetch(`${api.url}/shop/ping`, { method: "POST" })).text();
  assert.deepEqual(JSON.parse((await ask(`${api.url}/stats`))[1]).requests, {
    "GET /orders/:id": { 204: 2, 400: 1 },
    "/shop/ping": { 204: 1, 429: 1 },
    other: { 404: 2 },
  });
  const [, metrics] = await ask(`${api.url}/metrics`);
  assert.match(metrics, /^muon_http_request_duration_seconds_count\{route="GET \/orders\/:id"\} 3$/m);
  assert.match(metrics, /^muon_client_requests_total\{service="shop",endpoint="Shop.Ping",status="ok"\} 1$/m);
  for (const headers of [{ "x-forwarded-for": "192.0.2.1" }, { via: "1.1 proxy" }, { host: "api.example" }]) {
    for (const path of ["/metrics", "/stats"]) assert.notEqual((await ask(api.url + path, headers))[0], 200);
  }
});

test("with a port of their own, the numbers are only there", async () => {
  const own = `127.0.0.1:${await freePort()}`;
  {
    await using api = await serve(`api --api_address :0 --enable_stats --stats_address ${own}`);
    assert.equal((await ask(`${api.url}/metrics`))[0], 404);
    assert.match((await ask(`http://${own}/metrics`, { host: "api.internal" }))[1], /code="404"\} 1/);
  }
  using chat = await startSlack();
  const slack = `--slack_url ${chat.url} --slack_token xoxb-1 --slack_app_token xapp-1`;
  await using _ = startMuon(`bot --inputs slack ${slack} --stats_address ${own}`, { code });
  await until(() => chat.connections.length > 0);
  assert.equal((await ask(`http://${own}/healthz`))[0], 200);
});

test("a program's routes win", async () => {
  await using status = createService(code).handle(Status);
  await status.start();
  await using api = await serve("api --api_address :0 --enable_stats");
  for (const path of ["/healthz", "/stats"]) assert.deepEqual(await ask(api.url + path), [200, '"mine"']);
});
