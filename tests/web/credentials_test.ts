/** Keys, tokens and secrets at each server of the command, over real ports. */
// test: heavy
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Hono } from "hono";
import { WebSocket as WebSocketWithHeaders } from "ws";
import { z } from "zod";
import { type Context, createService, Method, MuonError, Service, SILENT, Subscribe } from "../../mod.ts";
import { accountOf, allow, allowAnyone, allowPublic, auth } from "../../os/mod.ts";
import { serveOs } from "../../os/services.ts";
import { redact } from "../../runtime/base/log/redact.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon, startMuon } from "../support/command.ts";
import { defineWeb } from "../../web/site/mod.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-door-"));
const DATABASE = "cannot reach postgres://app:s3cret@db/shop";
const accounts: string[] = [];

@Service("shop")
class Shop {
  @Method({ output: z.string(), readOnly: true, interceptors: [allowAnyone] })
  who(_: void, ctx: Context) {
    const { metadata } = ctx;
    return `${metadata.get("muon-account")} as ${accountOf(ctx)?.id} with ${metadata.get("x-api-key")}`;
  }

  @Method({ readOnly: true, interceptors: [allowPublic] })
  crash() {
    throw new Error(DATABASE);
  }

  @Method({ readOnly: true, interceptors: [allowPublic] })
  refuse() {
    throw new MuonError("failed_precondition", DATABASE);
  }

  @Method({ output: z.any(), readOnly: true, interceptors: [allowPublic] })
  settings() {
    return { host: "db", password: "s3cret" };
  }

  @Subscribe("paid", { everyNode: true, interceptors: [allow("staff")] })
  paid(_: unknown, ctx: Context) {
    accounts.push(`${accountOf(ctx).id} ${ctx.metadata.has("authorization")}`);
  }

  @Subscribe("broken", { everyNode: true })
  broken() {
    return { deadLetter: DATABASE };
  }
}

@Service("feeds")
class Feeds {
  @Method({
    input: z.looseObject({ a: z.string() }),
    output: z.string(),
    http: "GET /feed",
    interceptors: [allowAnyone],
  })
  async *feed(input: object, ctx: Context) {
    yield `${ctx.metadata.get("muon-account")} as ${accountOf(ctx)?.id}: ${Object.keys(input)}`;
  }

  @Method({
    input: z.object({ access_token: z.string() }),
    output: z.string(),
    http: "GET /own",
    interceptors: [allowPublic],
  })
  async *own(input: { access_token: string }) {
    yield input.access_token;
  }
}

const code = {
  registry: "file",
  registryAddress: join(folder, "nodes"),
  broker: "sqlite",
  brokerAddress: join(folder, "events.db"),
  settings: { kv: `sqlite:${join(folder, "kv.db")}` },
  policy: { timeout: 30_000 },
  log: SILENT,
} as const;
const service = createService(code).handle(Shop);
const AUTH = `keys:${join(folder, "keys")},auth:`;
const [ALL, LIMITED] = [{ authorization: "Bearer k1" }, { "x-api-key": "k2" }];
let user: Record<string, string>;
let operator: Record<string, string>;

before(async () => {
  const hash = (key: string) => createHash("sha256").update(key).digest("hex");
  writeFileSync(
    join(folder, "keys"),
    `ops ${hash("k1")}\napp ${hash("k2")} shop.who,news\naudit ${hash("k3")} muon.auth.changed`,
  );
  await service.start();
  user = { authorization: `Bearer ${await service.use(auth).issue({ id: "ada", scopes: ["staff"] })}` };
  const scopes = ["staff", "muon:sidecar"];
  operator = { authorization: `Bearer ${await service.use(auth).issue({ id: "ada", scopes })}` };
});
after(async () => {
  await service.stop();
  rmSync(folder, { recursive: true });
});

async function serve(line: string, more: object = {}) {
  const muon = startMuon(line, { code: { ...code, ...more } });
  const url = await muon.printed(/(http:\/\/[\d.:]+)/);
  const post = async (path: string, headers: object = {}, body: unknown = {}) => {
    const init = {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    };
    const response = await fetch(url + path, init);
    return `${response.status} ${await response.text()}`;
  };
  /** Returns the first message of a WebSocket. */
  const talk = (path: string, headers: object = {}, message?: string) => {
    const socket = new WebSocketWithHeaders(url.replace("http", "ws") + path, { headers });
    if (message !== undefined) socket.on("open", () => socket.send(message));
    return once(socket, "message").then(([data]) => String(data)).finally(() => socket.close());
  };
  return { url, post, talk, [Symbol.asyncDispose]: () => muon[Symbol.asyncDispose]() };
}

/** Serves the keys of the tokens as an OpenID provider. */
async function startProvider() {
  const own = createService({ ...code, registry: "memory", registryAddress: undefined });
  const provider = serveOs(own, ["auth"]);
  await provider.start();
  return provider;
}

const toolCall = (name: string) => ({ jsonrpc: "2.0", id: 1, method: "tools/call", params: { name } });

test("a sidecar knows its callers by the gateway's keys and tokens, at each path", async () => {
  await using sidecar = await serve(
    `sidecar --sidecar_address :0 --sidecar_auth ${AUTH} --expose shop --allow_changes`,
  );
  const { post } = sidecar;
  const command = { args: ["call", "shop", "who"] };
  assert.equal(
    await post("/shop/who", { ...ALL, "muon-account": "root" }),
    '200 "ops as undefined with undefined"',
  );
  assert.equal(await post("/shop/who", { ...LIMITED, ...user }), '200 "ada as ada with undefined"');
  assert.match(await post("/-/command", operator, command), /ada as ada/);
  assert.match(await post("/publish/news", LIMITED), /^200/);
  for (
    const [path, body] of [
      ["/shop/settings"],
      ["/rpc", { service: "shop", method: "settings" }],
      ["/publish/paid"],
      ["/broker?topic=paid"],
      ["/registry?ttl=1s"],
      ["/-/command", command],
    ]
  ) {
    assert.match(await post(path, {}, body), /^401/, path);
    assert.match(await post(path, LIMITED, body), /^403/, path);
  }
  const socket = new WebSocket(`${sidecar.url.replace("http", "ws")}/registry`);
  assert.match(
    await new Promise((resolve) => socket.onmessage = ({ data }) => resolve(data)),
    /unauthenticated/,
  );
  socket.close();

  await post("/publish/paid", user);
  await post("/broker?topic=paid", user);
  await runMuon(`publish paid --metadata 'authorization=${user.authorization}'`, { code });
  await until(() => accounts.length === 3);
  assert.deepEqual(accounts, ["ada false", "ada false", "ada false"]);
});

test("an event has the account that the sidecar has verified, or that of MUON_AUTH_TOKEN", async () => {
  await using provider = await startProvider();
  await using sidecar = await serve(
    `sidecar --sidecar_address :0 --sidecar_auth jwks:http://${provider.address}/.well-known/jwks.json ` +
      "--sidecar_audience muon --sidecar_issuer muon --allow_changes",
    { settings: { kv: "memory:" } },
  );
  accounts.length = 0;
  const token = operator.authorization.slice(7);
  assert.match(await sidecar.post("/publish/paid", user), /^200/);
  assert.match(await sidecar.post("/broker?topic=paid", user), /^200/);
  await runMuon(`publish paid --proxy_address ${sidecar.url} --proxy_token ${token}`);
  await sidecar.talk("/broker?topic=paid", { ...operator, "content-type": "application/json" }, "{}");
  await runMuon("publish paid", { code, env: { MUON_AUTH_TOKEN: token } });
  await until(() => accounts.length === 5);
  assert.deepEqual(accounts, Array(5).fill("ada false"));
  assert.match(
    await runMuon("publish news", { code, env: { MUON_AUTH_TOKEN: "other" } }),
    /has no account.*MUON_AUTH_TOKEN[^]*taken by/,
  );
});

test("only a key, a scope or a rule opens the whole sidecar", async () => {
  await using sidecar = await serve(`sidecar --sidecar_address :0 --sidecar_auth ${AUTH},none`);
  const list = (headers: object, { post } = sidecar) => post("/-/command", headers, { args: ["list"] });
  assert.match(await list({}), /^401 .*muon:sidecar.*--sidecar_rules/);
  assert.match(await list(user), /^403 .*muon:sidecar.*--sidecar_rules/);
  assert.match(await list({ ...user, "x-api-key": "k1" }), /^403/);
  assert.match(await list({ ...operator, ...LIMITED }), /^403/);
  assert.match(await sidecar.talk("/registry", user), /muon:sidecar/);
  for (const headers of [operator, ALL]) assert.match(await list(headers), /^200/);
  assert.match(await sidecar.talk("/broker?topic=paid", operator), /--allow_changes/);

  const rule = { scope: "staff", service: "muon.sidecar", endpoint: "*", access: "granted", priority: 0 };
  await service.use(auth).setRule({ id: "sidecar", ...rule });
  await using ruled = await serve(`sidecar --sidecar_address :0 --sidecar_auth ${AUTH} --sidecar_rules`);
  assert.match(await list(user, ruled), /^200/);
});

test("only a key that names an audit topic publishes to it", async () => {
  await using sidecar = await serve(`sidecar --sidecar_address :0 --sidecar_auth ${AUTH} --allow_changes`);
  await using open = await serve("sidecar --sidecar_address :0 --sidecar_auth none --allow_changes");
  await using api = await serve(
    `api --api_address :0 --api_auth ${AUTH},none --api_handler event --api_topics *`,
  );
  const topic = "muon.auth.changed";
  const refused = /only a key that names it/;
  for (
    const [{ post }, path] of [[sidecar, `/publish/${topic}`], [sidecar, `/broker?topic=${topic}`], [
      api,
      `/${topic}`,
    ]]
  ) {
    for (const headers of [ALL, operator]) assert.match(await post(path, headers), refused, path);
    assert.match(await post(path, { "x-api-key": "k3" }), /^20/, path);
  }
  assert.match(await api.post("/muon.router.changed"), refused);
  assert.match(await open.post(`/publish/${topic}`), refused);
  assert.match(await sidecar.post("/-/command", ALL, { args: ["publish", topic] }), refused);
  assert.match(await sidecar.talk("/broker?topic=muon.config.changed", ALL, "{}"), refused);
});

test("an event of the gateway has no credentials of the query", async () => {
  const queries: string[] = [];
  await using _ = await service.broker.subscribe("hooks", ({ message: { body } }) => {
    queries.push(Object.keys(JSON.parse(new TextDecoder().decode(body)).get).join());
  });
  for (const flags of ["", "--event_credentials keep"]) {
    await using api = await serve(`api --api_address :0 --api_handler event --api_topics hooks ${flags}`);
    assert.match(await api.post("/hooks?access_token=a&token=b&api_key=c&page=1"), /^202/);
  }
  await until(() => queries.length === 2);
  assert.deepEqual(queries.sort(), ["access_token,token,api_key,page", "page"]);
});

test("a browser's stream has its token or key in the query", async () => {
  const app = new Hono().get("/feeds/page", (c) => c.json([c.req.query(), c.req.header("muon-account")]));
  await using feeds = createService({ ...code, web: defineWeb({ app }), publicAddress: "127.0.0.1:0" })
    .handle(Feeds);
  await feeds.start();
  await using api = await serve(`api --api_address :0 --api_auth ${AUTH} --api_handler http --expose feeds`);
  const token = user.authorization.slice(7);
  const get = async (path: string, headers: object = { accept: "text/event-stream" }) => {
    const response = await fetch(api.url + path, { headers });
    return `${response.status} ${await response.text()}`;
  };
  assert.match(await get(`/feed?access_token=${token}&a=1`), /^200 [^]*"ada as ada: a"/);
  assert.match(await get("/feed?a=1&access_token=k1"), /^200 [^]*"ops as undefined: a"/);
  assert.equal(await api.talk(`/feed?a=1&access_token=${token}`, {}, "{}"), '"ada as ada: a"');
  await assert.rejects(api.talk("/feed?access_token=%0A"), /401/);
  assert.equal(await get("/feeds/page?access_token=k1&a=1"), '200 [{"a":"1"},"ops"]');
  assert.match(await get("/feed?access_token=k1", {}), /^401/);
  assert.match(await get("/own?access_token=k1"), /^401/);
  await assert.rejects(api.talk("/own?access_token=k1"), /401/);
  assert.match(await get("/own?access_token=x", { accept: "text/event-stream", ...ALL }), /^200 [^]*"x"/);
});

test("without --api_auth, a server behind the proxy gets its own access_token", async () => {
  const app = new Hono().get("/feeds/page", (c) => c.json([c.req.query(), c.req.header("authorization")]));
  await using feeds = createService({ ...code, web: defineWeb({ app }), publicAddress: "127.0.0.1:0" })
    .handle(Feeds);
  await feeds.start();
  await using api = await serve("api --api_address :0 --api_handler http --expose feeds");
  const response = await fetch(`${api.url}/feeds/page?access_token=x`, {
    headers: { accept: "text/event-stream" },
  });
  assert.deepEqual(await response.json(), [{ access_token: "x" }, null]);
});

test("muon api warns of flags that cannot work", async () => {
  await using provider = await startProvider();
  for (
    const [flags, warning] of [
      ["--api_auth auth", /not registered.*did you mean auth:/],
      ["--api_auth keys", /did you mean keys:FILE/],
      ["--api_auth None", /did you mean none/],
      ["--api_auth login.example.com", /did you mean https:\/\/login.example.com/],
      ["--auth store:", /everyone may call.*--api_auth auth:/],
      [
        `--api_auth jwks:http://${provider.address}/none --api_audience shop --api_issuer muon`,
        /keys cannot be fetched.*404/,
      ],
    ]
  ) {
    const logged: string[] = [];
    const log = { ...SILENT, warn: (...line: unknown[]) => void logged.push(JSON.stringify(line)) };
    await using _ = await serve(`api --api_address :0 ${flags}`, { log });
    await until(() => warning.test(logged.join()));
  }
});

test("muon api refuses an audience that nothing would check", async () => {
  for (const flags of ["", `--api_auth keys:${join(folder, "keys")}`]) {
    await assert.rejects(
      serve(`api --api_address :0 --api_audience shop ${flags}`),
      /--api_audience has no effect/,
    );
  }
});

test("an assistant gets the tools of its key, and calls with its user's token", async () => {
  await using mcp = await serve(`mcp --mcp_address 127.0.0.1:0 --mcp_auth ${AUTH} --expose shop`);
  const list = { jsonrpc: "2.0", id: 1, method: "tools/list" };
  const names = async (headers: object) =>
    JSON.parse((await mcp.post("/mcp", headers, list)).slice(4)).result.tools.map(({ name }) => name);
  assert.match(await mcp.post("/mcp", {}, list), /^401/);
  assert.deepEqual([(await names(ALL)).length, await names(LIMITED)], [4, ["shop_who"]]);
  assert.match(await mcp.post("/mcp", LIMITED, toolCall("shop_settings")), /no tool/);
  assert.match(await mcp.post("/mcp", ALL, toolCall("shop_who")), /ops as undefined with undefined/);
  assert.match(await mcp.post("/mcp", user, toolCall("shop_who")), /ada as ada/);
});

test("muon mcp tells a client without a token where to sign in", async () => {
  await using provider = await startProvider();
  const issuer = `http://${provider.address}`;
  await using mcp = await serve(`mcp --mcp_address 127.0.0.1:0 --mcp_auth ${issuer} --mcp_audience muon`);
  const refused = await fetch(`${mcp.url}/mcp`);
  await refused.text();
  const [, metadata] = /resource_metadata="(.*)"/.exec(refused.headers.get("www-authenticate"));
  assert.deepEqual(await (await fetch(metadata)).json(), {
    resource: `${mcp.url}/mcp`,
    authorization_servers: [issuer],
  });
});

test("a password in an error leaves by no server, and by no dead letter", async () => {
  await using api = await serve("api --api_address :0 --expose shop");
  await using detailed = await serve("api --api_address :0 --expose shop --api_details");
  await using sidecar = await serve("sidecar --sidecar_address :0");
  await using mcp = await serve("mcp --mcp_address 127.0.0.1:0 --expose shop");
  await using web = await serve("web --web_address :0 --web_token 0123456789abcdef");
  const signedIn = { authorization: "Bearer 0123456789abcdef" };
  const shown = [];
  for (const [method, endpoint] of [["crash", "Shop.Crash"], ["refuse", "Shop.Refuse"]]) {
    shown.push(
      ...await Promise.all([api, detailed, sidecar].map(({ post }) => post(`/shop/${method}`))),
      await sidecar.post("/-/command", {}, { args: ["call", "shop", method, "--json"] }),
      await mcp.post("/mcp", {}, toolCall(`shop_${method}`)),
      await web.post("/-/call", signedIn, { service: "shop", endpoint }),
      await web.post("/-/rpc", signedIn, { service: "shop", method: endpoint }),
      await web.post("/-/command", signedIn, { text: `shop ${method}` }),
    );
  }
  await service.publish("broken", { password: "s3cret" });
  const { reason } = await until(async () => (await Array.fromAsync(service.deadLetters))[0]);
  shown.push(reason, await runMuon("events --json", { code }));
  for (const text of shown) {
    assert.match(text, /app:\[redacted\]@db|internal error/);
    assert.doesNotMatch(text, /s3cret/);
  }
});

test("a chat gets the trace of an internal error, and no secret", async () => {
  const input = join(folder, "chat.mjs");
  writeFileSync(
    input,
    `export default () => ({
      name: "chat",
      async *messages() { for (const text of ["crash", "refuse", "settings"]) yield { user: "u1", text: "shop " + text }; },
      async reply({ text }, reply) { (globalThis.replies ??= {})[text] = reply; },
    });`,
  );
  await runMuon(`bot --inputs ${input} --bot_allow u1 --expose shop`, { code });
  const { "shop crash": crash, ...others } = globalThis.replies;
  const [, trace] = /internal error, trace (\w{32})/.exec(crash);
  assert.match(await runMuon(`trace ${trace}`, { code }), /app:\[redacted\]@db/);
  assert.deepEqual(
    Object.values(others).map((reply) => /\[redacted\]/.test(reply) && !/s3cret/.test(reply)),
    [true, true],
  );
});

test("advice keeps its placeholders", () => {
  const advice = "send authorization: Bearer TOKEN, or Bearer KEY";
  assert.equal(redact(advice), advice);
  assert.equal(redact("authorization: Bearer KEY-1"), "authorization: Bearer [redacted]");
});
