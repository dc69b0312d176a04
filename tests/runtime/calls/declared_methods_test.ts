/** The options of methods where no record lists them: with the `dns` registry, and for calls by address. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Context, definitionOf, type MeshOptions, Method, Service, SILENT } from "../../../mod.ts";
import { once } from "../../../os/mod.ts";
import { DeclaredMethods } from "../../../runtime/client/internal/declared_methods.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { AUTHORITY } from "../../../runtime/base/model/record/foreign_nodes.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { jsonLogger } from "../../../runtime/base/log/log.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { createHttpTransport } from "../../../runtime/transport/http/http.ts";
import { createWsTransport } from "../../../runtime/transport/ws/ws.ts";
import { VirtualClock } from "../../../testing.ts";
import { within } from "../../support/worlds/service_world.ts";
import { VirtualCluster } from "../../support/worlds/virtual_cluster.ts";
import { openEdge } from "../../support/edge.ts";

const ADDRESS = "127.0.0.1:8080";

function reports(clock: VirtualClock, timeout = 30_000) {
  @Service("reports")
  class Reports {
    @Method({ timeout })
    async build() {
      await sleep(clock, 7_000);
      return "built";
    }

    @Method({ name: "Renamed" })
    own(_: void, ctx: Context) {
      return ctx.endpoint;
    }

    @Method({ interceptors: [once({ compare: () => "anyone" })] })
    charge(_: void, ctx: Context) {
      return ctx.metadata.get("idempotency-key") ?? "none";
    }

    @Method()
    async *lines() {
      yield 1;
    }
  }
  return new Reports();
}

const serve = (cluster: VirtualCluster, { timeout, ...options } = {}) =>
  cluster.start((service) => service.handle(reports(cluster.clock, timeout)), {
    address: ADDRESS,
    log: SILENT,
    ...options,
  });

function withDns(cluster: VirtualCluster, ips: string[], query = ""): MeshOptions {
  const options = cluster.options();
  options.system.platform.dns = () => Promise.resolve({ addresses: () => Promise.resolve(ips), cancel() {} });
  return { ...options, registry: `dns:{service}:8080${query}`, log: SILENT };
}

/** Serves a function in place of a service. It gets the endpoints of all calls. */
async function serveRaw(cluster: VirtualCluster, ip: string, handle) {
  const { system } = cluster.options();
  const host = await system.platform.serve({ hostname: ip, port: 8080 });
  host.mount(createWsTransport({ system }).protocol(handle));
  return host;
}

const WAYS = {
  "dns": (cluster) => [withDns(cluster, ["127.0.0.1"])],
  "dns and Connect": (cluster) => [withDns(cluster, ["127.0.0.1"], "?protocol=connect")],
  "an address": () => [{}, { address: ADDRESS }],
  "an http address": () => [{}, { address: `http://${ADDRESS}` }],
};

for (const [way, optionsOf] of Object.entries(WAYS)) {
  const open = async (cluster: VirtualCluster, more: MeshOptions = {}) => {
    const [options, ofClient] = optionsOf(cluster);
    return (await cluster.connect({ ...options, ...more })).client("reports", ofClient);
  };

  test(`with ${way}, the first call has the method's timeout, name, key and kind`, async () => {
    await using cluster = new VirtualCluster();
    await serve(cluster);
    assert.equal(await within(cluster.clock, (await open(cluster)).build()), "built");
    assert.equal(await (await open(cluster)).own(), "Reports.Renamed");
    assert.match(await (await open(cluster)).charge(), /^[\da-f-]{36}$/);
    const kinds = [];
    const noteKind = (next) => (call) => next(call).finally(() => kinds.push(call.kind));
    const client = await open(cluster, { attemptInterceptors: [noteKind] });
    assert.deepEqual(await Array.fromAsync(client.lines()), [1]);
    assert.deepEqual(kinds, ["server"]);
    await assert.rejects(within(cluster.clock, client.build(undefined, { timeout: 100 })), /within 100 ms/);
    await cluster.advance(7_000);
  });

  test(`with ${way}, a new release at the same address is noticed`, async () => {
    await using cluster = new VirtualCluster();
    const first = await serve(cluster);
    const client = await open(cluster);
    await within(cluster.clock, client.build());
    await cluster.stop(first);
    await serve(cluster, { timeout: 6_000 });
    // An HTTP client has no connection that ends. It asks again with the first call after 30 s.
    await cluster.advance(24_000);
    await within(cluster.clock, client.own());
    await assert.rejects(within(cluster.clock, client.build()), { status: "deadline_exceeded" });
    await cluster.advance(7_000);
  });

  test(`with ${way}, no function, metric or log of the program sees the question`, async () => {
    await using cluster = new VirtualCluster();
    const seen = [];
    const note = (name) => (next) => (call) => (seen.push(name), next(call));
    const lines = [];
    const log = jsonLogger((line) => lines.push(line), { level: "debug" });
    const withScope = (run) => (seen.push("scope"), run());
    const server = await serve(cluster, { log, interceptors: [note("server")], withScope });
    const client = await open(cluster, {
      log,
      callInterceptors: [note("call")],
      attemptInterceptors: [note("attempt")],
    });
    seen.length = 0;
    await client.own(undefined, { credentials: () => (seen.push("credentials"), {}) });
    assert.deepEqual(seen, ["call", "attempt", "credentials", "scope", "server"]);
    assert.doesNotMatch(lines.join() + await server.metrics(), /Describe/);
  });
}

test("no call overtakes a call that waits for the options, whichever service of the node it calls", async () => {
  const ran = [];
  const [Till, Stock] = ["till", "stock"].map((name) => {
    @Service(name)
    class Noting {
      @Method()
      note(number: number) {
        ran.push(number);
      }
    }
    return Noting;
  });
  const targets = ["till", "stock", definitionOf(Till), definitionOf(Stock)];
  await using cluster = new VirtualCluster();
  await cluster.start((service) => service.handle(Till).handle(Stock), { address: ADDRESS, log: SILENT });
  for (let seed = 1; seed <= 30; seed++) {
    const random = seeded(seed);
    await using mesh = await cluster.connect();
    const clients = targets.map((target) => mesh.client(target, { address: ADDRESS }));
    await clients[2].note(-1);
    ran.length = 0;
    const calls = [];
    // The later calls are made while the response arrives, and while the waiting calls go on.
    for (let number = 0; number < 40; number++) {
      calls.push(clients[below(random, clients.length)].note(number));
      if (below(random, 8) === 0) await cluster.advance(0);
      for (let wait = below(random, 3); wait > 0; wait--) await undefined;
    }
    await Promise.all(calls);
    assert.deepEqual(ran, calls.map((_, number) => number), `seed ${seed}`);
  }
});

test("a call that is made as the options arrive comes after the calls that have waited for them", async () => {
  await using cluster = new VirtualCluster();
  const received = [];
  await using _ = await serveRaw(cluster, "127.0.0.1", (call) => {
    if (received.push(call) < 2) return;
    // The responses to the first call and to the question leave in one message.
    for (const open of received) if (!open.over) open.reply(new TextEncoder().encode("{}"));
  });
  const mesh = await cluster.connect();
  const options = { address: ADDRESS, contentType: "application/json" };
  const defined = mesh.client(definitionOf(reports(cluster.clock)), options);
  await Promise.all([
    defined.build().then(() => defined.own()),
    mesh.call("reports", "Reports.Waits", {}, options),
  ]);
  assert.deepEqual(received.map(({ head }) => head.endpoint), [
    "Reports.Build",
    "Debug.Describe",
    "Reports.Waits",
    "Reports.Renamed",
  ]);
});

test("calls keep their order if the node tells the options of a later service first", async () => {
  await using cluster = new VirtualCluster();
  const received = [];
  await using _ = await serveRaw(cluster, "127.0.0.1", (call) => {
    const { service, endpoint } = call.head;
    const isQuestion = endpoint === "Debug.Describe";
    if (!isQuestion) received.push(service);
    cluster.clock.after(
      isQuestion && service === "a" ? 100 : 0,
      () => call.reply(new TextEncoder().encode("{}")),
    );
  });
  const mesh = await cluster.connect();
  const options = { address: ADDRESS, contentType: "application/json" };
  await within(
    cluster.clock,
    Promise.all(["a", "b"].map((service) => mesh.call(service, "Any.Get", {}, options))),
  );
  assert.deepEqual(received, ["a", "b"]);
});

test("a call to a service that the node lacks is counted once", async () => {
  await using cluster = new VirtualCluster();
  const server = await serve(cluster);
  const mesh = await cluster.connect();
  await assert.rejects(mesh.client("other", { address: ADDRESS }).get(), /does not serve "other"/);
  assert.match(await server.metrics(), /status="unimplemented"\} 1\n/);
});

/** Two nodes that respond to `Debug.Describe` as release 793fbd99 does. The first to get a call dies. */
async function dyingPair(cluster: VirtualCluster, methods: (hasDied: boolean) => object) {
  const keys = [];
  const hosts = await Promise.all(["127.0.0.1", "127.0.0.2"].map((ip, at) =>
    serveRaw(cluster, ip, (call) => {
      const reply = (value) => call.reply(new TextEncoder().encode(JSON.stringify(value)));
      if (call.head.endpoint === "Debug.Health") return call.fail(new MuonError("unimplemented", "no"));
      if (call.head.endpoint === "Debug.Describe") {
        return reply({ endpoints: [{ name: "Reports.Read", member: "read", ...methods(keys.length > 0) }] });
      }
      if (keys.push(call.head.metadata.get("idempotency-key")) > 1) reply("read");
      else void hosts[at][Symbol.asyncDispose]();
    })
  ));
  const mesh = await cluster.connect(withDns(cluster, ["127.0.0.1", "127.0.0.2"]));
  const client = mesh.client("reports", { contentType: "application/json" });
  return { keys, read: () => within(cluster.clock, client.read()) };
}

test("a first call whose node dies is retried only if the method may run twice", async () => {
  await using one = new VirtualCluster();
  assert.equal(await (await dyingPair(one, () => ({ idempotent: true }))).read(), "read");
  await using other = new VirtualCluster();
  const { keys, read } = await dyingPair(other, () => ({ idempotent: false }));
  await assert.rejects(read(), { status: "unavailable" });
  assert.equal(keys.length, 1);
});

test("a call with a key is repeated with that key, but not on a node that would ignore it", async () => {
  await using one = new VirtualCluster();
  const keyed = await dyingPair(one, () => ({ once: true }));
  assert.equal(await keyed.read(), "read");
  assert.deepEqual(keyed.keys, [String(keyed.keys[0]), keyed.keys[0]]);
  await using other = new VirtualCluster();
  const mixed = await dyingPair(other, (hasDied) => ({ once: !hasDied }));
  await assert.rejects(mixed.read(), { status: "unavailable", notProcessed: false });
  assert.equal(mixed.keys.length, 1);
});

test("the timeout also holds if the first node cannot be reached", async () => {
  await using cluster = new VirtualCluster();
  await serve(cluster);
  const selector = { name: "dead first", pick: (from) => from.find(({ node }) => node.address !== ADDRESS) };
  const options = cluster.options();
  options.system.platform.lookUpHost = () => Promise.resolve(["127.0.0.1", "127.0.0.2"]);
  const client = (await cluster.connect(options)).client("reports", { address: "dns+ws://reports:8080" });
  assert.equal(await within(cluster.clock, client.build(undefined, { strategy: selector })), "built");
});

test("a node of another namespace does not set the timeout", async () => {
  await using cluster = new VirtualCluster();
  await serve(cluster, { registry: "memory", namespace: "a" });
  await serve(cluster, { registry: "memory", namespace: "b", address: "127.0.0.2:8080", timeout: 1_000 });
  const options = withDns(cluster, ["127.0.0.1", "127.0.0.2"]);
  const mesh = await cluster.connect({
    ...options,
    registry: "dns:{service}.{namespace}:8080",
    namespace: "a",
  });
  const strategy = { name: "stray first", pick: (from) => from.find(({ node }) => node.address !== ADDRESS) };
  assert.equal(await within(cluster.clock, mesh.client("reports").build(undefined, { strategy })), "built");
});

test("foreign servers get no question", async () => {
  await using cluster = new VirtualCluster();
  const paths = [];
  const fetch = (url) => (paths.push(new URL(url).pathname), Promise.resolve(Response.json({})));
  const options = cluster.options();
  const mesh = await cluster.connect({ ...options, transport: createHttpTransport({ ...options, fetch }) });
  await mesh.client("reports", { address: `http://${ADDRESS}` }).read();
  assert.deepEqual(paths, ["/muon.Connection/Open", "/reports.Reports/Read"]);
});

test("on the edge, requests share the response for 30 s", async () => {
  @Service("front")
  class Front {
    @Method()
    async page(_: void, ctx: Context) {
      return await ctx.client("reports", { address: `http://${ADDRESS}` }).own();
    }
  }
  await using cluster = new VirtualCluster();
  await serve(cluster);
  const { system } = cluster.options();
  let questions = 0;
  system.platform.fetchWith = () => (url, init) => {
    if (url.endsWith("/Describe")) questions++;
    return cluster.network.fetch(url, init);
  };
  const front = openEdge([Front], { system, log: SILENT });
  const page = async () => {
    const init = { method: "POST", headers: { "content-type": "application/json" } };
    return await (await front.fetch(new Request("https://front.example/front.Front/Page", init))).json();
  };
  for (let n = 0; n < 3; n++) assert.equal(await page(), "Reports.Renamed");
  assert.equal(questions, 1);
  await cluster.advance(30_000);
  assert.equal(await page(), "Reports.Renamed");
  assert.equal(questions, 2);
});

/** A connection over HTTP whose node responds as `respond` says. */
function fakeConnection(respond: (sink) => void) {
  const connection = {
    isMuon: true,
    asked: 0,
    unary(_head, _body, sink) {
      connection.asked++;
      queueMicrotask(() => respond(sink));
    },
  };
  return connection;
}
const NODE = { id: "a", address: ADDRESS, metadata: {} };
const replies = (text: string) => (sink) => sink.reply(new TextEncoder().encode(text), Metadata.EMPTY);
const fails = (status) => (sink) => sink.fail(new MuonError(status, "no"));
const declares = (name: string) => replies(JSON.stringify({ endpoints: [{ name }] }));

test("only the first call waits for a node that refuses, is silent or responds with something else", async () => {
  for (
    const respond of [
      fails("permission_denied"),
      fails("deadline_exceeded"),
      replies("<html>"),
      replies("{}"),
    ]
  ) {
    const methods = new DeclaredMethods(new VirtualClock());
    const first = fakeConnection(respond);
    await methods.of(first, NODE, "reports");
    assert.equal(methods.of(first, NODE, "reports"), undefined);
    assert.equal(first.asked, 1);
    const second = fakeConnection(declares("New"));
    assert.equal(methods.of(second, NODE, "reports"), undefined);
    await new VirtualClock().advance(1);
    assert.equal(methods.of(second, NODE, "reports").endpoints[0].name, "New");
  }
});

test("after a broken connection, the next one waits for the response", async () => {
  const methods = new DeclaredMethods(new VirtualClock());
  await methods.of(fakeConnection(fails("unavailable")), NODE, "reports");
  assert.ok(methods.of(fakeConnection(declares("New")), NODE, "reports") instanceof Promise);
});

test("over HTTP, a node is asked again in the background, and silence keeps what is known", async () => {
  const clock = new VirtualClock();
  const methods = new DeclaredMethods(clock);
  let respond = declares("Old");
  const connection = fakeConnection((sink) => respond(sink));
  const nameAfter = async (
    ms,
  ) => (await clock.advance(ms), methods.of(connection, NODE, "a").endpoints[0].name);
  await methods.of(connection, NODE, "a");
  respond = fails("deadline_exceeded");
  assert.deepEqual([await nameAfter(29_999), connection.asked], ["Old", 1]);
  assert.deepEqual([await nameAfter(1), await nameAfter(1), connection.asked], ["Old", "Old", 2]);
  respond = declares("New");
  assert.deepEqual([await nameAfter(1_000), await nameAfter(1)], ["Old", "New"]);
});

test("shared results hold only for their service, address and authority", async () => {
  const methods = new DeclaredMethods(new VirtualClock(), { shared: new Map() });
  const ask = (node, service) => methods.of(fakeConnection(declares("A")), node, service);
  await ask(NODE, "a");
  assert.equal(ask(NODE, "a").endpoints[0].name, "A");
  assert.ok(ask(NODE, "b") instanceof Promise);
  assert.ok(ask({ ...NODE, address: "127.0.0.2:8080" }, "a") instanceof Promise);
  assert.ok(ask({ ...NODE, metadata: { [AUTHORITY]: "other" } }, "a") instanceof Promise);
});

test("the question waits for a node that may be busy, and ends if its host is gone", async () => {
  let [sink, canceled] = [undefined, 0];
  const cancel = (error) => (canceled++, sink.fail(error));
  const connection = { isMuon: true, unary: (_head, _body, given) => (sink = given, { cancel }) };
  const asking = new DeclaredMethods(new VirtualClock()).of(connection, NODE, "a");
  sink.stranded("unknown");
  assert.equal(canceled, 0);
  sink.stranded("gone");
  assert.equal(canceled, 1);
  await asking;
});
