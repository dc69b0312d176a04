/** Deprecated members and options, used as programs of earlier releases do. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { edge } from "../edge.ts";
import {
  type Broker,
  connect,
  type Context,
  createHttpTransport,
  createKvRegistry,
  createMdnsRegistry,
  createMemoryBroker,
  createMemoryRegistry,
  createMemoryTransport,
  createService,
  createWsTransport,
  type DeadLetter,
  type DeadLetters,
  type Link,
  MemoryBus,
  MemoryNetwork,
  MemoryRegistryStore,
  Method,
  MuonError,
  Service,
  SILENT,
  system as realSystem,
} from "../mod.ts";
import { definePlugin } from "../plugin.ts";
import { createVirtualSystem, inMemory, VirtualClock, VirtualNetwork } from "../testing.ts";

const system = await realSystem();
const quiet = { ...inMemory(), log: SILENT };

@Service("shop")
class Shop {
  @Method()
  buy(_: void, ctx: Context): void {
    ctx.trail({ "x-stock": "none" });
    throw new MuonError("not_found", "sold out");
  }
}

test("ctx.trail sets a trailer, and the failed call is in muon_server_errors_total", async () => {
  await using service = createService(quiet).handle(Shop);
  await service.start();
  await using mesh = await connect(quiet);
  await assert.rejects(
    async () => await mesh.call("shop", "Shop.Buy", {}),
    (error: MuonError) => error.trailer.get("x-stock") === "none",
  );
  const metrics = await service.metrics();
  assert.match(metrics, /^muon_server_errors_total\{service="shop",endpoint="Shop.Buy"\} 1$/m);
  assert.match(metrics, /^muon_server_canceled_total\{service="shop",endpoint="Shop.Buy"\} 0$/m);
});

test("notRun is notProcessed", () => {
  assert.equal(new MuonError("unavailable", "", { notRun: true }).notProcessed, true);
  assert.equal(new MuonError("unavailable", "", { notProcessed: true }).notRun, true);
  assert.equal(new MuonError("unavailable", "").notRun, false);
});

test("origins lets pages call over http, ws and on the edge", async () => {
  const origins = ["https://app.example"];
  const http = createHttpTransport({ system, origins }).protocol!(() => {});
  const ws = createWsTransport({ system, origins }).protocol!(() => {});
  for (const [origin, status] of [[origins[0]!, 204], ["https://other.example", 403]] as const) {
    const request = new Request("http://localhost/shop.Shop/Buy", { method: "OPTIONS", headers: { origin } });
    assert.equal((await http.fetch!(request, { address: "" })).status, status);
    assert.equal((await edge(Shop, { origins, log: SILENT }).fetch(request)).status, status);
    const headers = new Headers({ origin, upgrade: "websocket", connection: "upgrade" });
    assert.equal(
      ws.matches({ method: "GET", path: "/muon", header: (name) => headers.get(name) }),
      status === 204,
    );
  }
});

test("onLink gets connections, and wire.maxLinks limits them", async () => {
  const links: Link[] = [];
  const transport = createMemoryTransport({
    system,
    network: new MemoryNetwork(),
    wire: { maxLinks: 1 },
    onLink: (link) => void links.push(link),
  });
  await using listener = await transport.listen!(() => {});
  const node = { id: "1", address: listener.address, metadata: {} };
  await using _first = await transport.dial(node);
  await using second = await transport.dial(node);
  assert.match((await second.closed)!.detail, /1 connections open/);
  assert.equal(links.length, 1);
});

test("the dead letters of the default broker are iterated without await, also in afterStop", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-letters-"));
  try {
    const topics = (letters: DeadLetters) => [...letters].map(({ topic }) => topic);
    let left: string[] = [];
    await using service: Service = createService({
      ...quiet,
      name: "mailer",
      broker: "sqlite",
      brokerAddress: join(folder, "events.db"),
      afterStop: [() => void (left = topics(service.deadLetters))],
    }).subscribe("mail", () => ({ deadLetter: "down" }), { everyNode: true });
    await service.start();
    await service.publish("mail", {});
    while (service.deadLetters.total === 0) await new Promise((resolve) => setImmediate(resolve));
    assert.deepEqual(topics(service.deadLetters), ["mail"]);
    await service.stop();
    assert.deepEqual(left, ["mail"]);
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("a broker whose letters have no async iterator is accepted", async () => {
  const letter = { topic: "mail" } as DeadLetter;
  const deadLetters: DeadLetters = {
    size: 1,
    total: 1,
    remove: () => false,
    redrive: () => Promise.resolve(),
    [Symbol.iterator]: () => [letter].values(),
  };
  await using broker: Broker = Object.assign(createMemoryBroker({ system, bus: new MemoryBus() }), {
    deadLetters,
  });
  await using mesh = await connect({ ...quiet, broker });
  assert.deepEqual(await Array.fromAsync(mesh.deadLetters), [letter]);
});

test("the registry name kv works, unless the program has a plugin with that name", async () => {
  await using mesh = await connect({ ...quiet, registry: "kv" });
  assert.equal(mesh.registry.name, "kv");
  const create = () => createMemoryRegistry({ system, store: new MemoryRegistryStore(system.clock) });
  await using own = await connect({
    ...quiet,
    registry: "kv",
    plugins: [definePlugin({ kind: "registry", name: "kv", create })],
  });
  assert.equal(own.registry.name, "memory");
});

test("a registry that is loaded later can be watched at once, and reports wrong options", async () => {
  const clock = new VirtualClock();
  await using mdns = createMdnsRegistry({
    system: createVirtualSystem({ clock, network: new VirtualNetwork() }),
  });
  const events = mdns.watch()[Symbol.asyncIterator]();
  let event: unknown;
  void events.next().then(({ value }) => event = value);
  while (event === undefined) {
    await Promise.all([
      clock.advance(100),
      new Promise((resolve) => setImmediate(resolve)),
    ]);
  }
  assert.deepEqual(event, { type: "sync", services: [] });
  const waiting = events.next();
  await events.return!();
  assert.equal((await waiting).done, true);

  await using kv = createKvRegistry({ system, kv: () => assert.fail(), poll: 0 });
  await assert.rejects(kv.listServices(), RangeError);
});

test("Protocol.connection gets the connections that it matches, from their first byte", async () => {
  await using host = await system.platform.serve({ http2: true });
  host.mount({
    name: "echo",
    matches: ({ method, path }) => method === "PRI" || path === "/raw",
    connection: ({ readable, writable }) => void readable.pipeTo(writable).catch(() => {}),
  });
  host.mount({ name: "http", matches: () => true, fetch: () => new Response("served") });
  const url = new URL(`http://${host.addresses[0]}`);
  for (const request of ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET /raw HTTP/1.1\r\n\r\nmore"]) {
    const socket = dial(Number(url.port), url.hostname);
    socket.write(request);
    let echoed = "";
    for await (const chunk of socket) if ((echoed += chunk).length >= request.length) break;
    assert.equal(echoed, request);
  }
  assert.equal(await (await fetch(url)).text(), "served");
});
