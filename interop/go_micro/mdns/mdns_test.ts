import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import { type Heard, MdnsWorld, zlib } from "../../../tests/support/worlds/mdns_world.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { applyEvent } from "../../../runtime/registry/internal/hub.ts";
import type { Registry, RegistryEvent } from "../../../runtime/registry/registry.ts";
import { type DnsMessage, type DnsRecord, encodeDns, TYPE } from "../../../runtime/base/util/dns_message.ts";
import { isServiceName, LIST, query } from "./form.ts";
import { createMdnsRegistry } from "./mdns.ts";
import { encodePayload } from "./payload.ts";

testRegistry({
  name: "mdns, two processes of a machine",
  holds: isServiceName,
  create() {
    const world = new MdnsWorld();
    return {
      here: world.turned(world.open()),
      there: world.turned(world.open()),
      advance: (ms) => world.advance(ms),
      [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
    };
  },
});

const TTL = { ttl: 60_000 };

/** A node that others on the link can reach. */
function onConnection(id = "greeter-1", version = "1.0.0"): ServiceRecord {
  return greeter(version, id, { address: "10.0.0.1:4000" });
}

function types(records: readonly DnsRecord[]): string[] {
  const names = Object.fromEntries(Object.entries(TYPE).map(([name, type]) => [type, name]));
  return records.map(({ type }) => names[type]!);
}

/** The records that a watch's events lead to, and the kinds of events, until the world ends. */
function follow(registry: Registry, service?: string) {
  const kinds: string[] = [];
  let records: readonly ServiceRecord[] = [];
  let error: unknown;
  void (async () => {
    for await (const event of registry.watch({ service })) {
      kinds.push(event.type);
      records = applyEvent(records, event as RegistryEvent);
    }
  })().catch((reason) => error = reason);
  return {
    kinds,
    nodes: () => records.flatMap(({ nodes }) => nodes.map(({ id }) => id)),
    get error() {
      return error;
    },
  };
}

async function ids(world: MdnsWorld, registry: Registry, name = "greeter"): Promise<string[]> {
  const records = await world.during(registry.getService(name));
  return records.flatMap(({ nodes }) => nodes.map(({ id }) => id));
}

describe("mdns, sending", () => {
  test("a node is probed three times, announced three times, and sends a goodbye at the end", async () => {
    await using world = new MdnsWorld();
    const heard = await world.listen();
    const registry = world.open("a");
    await registry.register(onConnection(), TTL);
    await world.advance(10_000);
    assert.equal(heard.length, 6);
    const instance = "greeter-1.greeter.micro";
    const texts = await encodePayload(onConnection(), zlib);
    for (const { message } of heard.slice(0, 3)) {
      assert.equal(message.response, false);
      assert.deepEqual(message.questions, [{ name: instance, type: TYPE.PTR }]);
      assert.deepEqual(message.authorities, [
        { name: instance, ttl: 60, type: TYPE.SRV, priority: 0, weight: 0, port: 4000, target: "a" },
        { name: instance, ttl: 60, type: TYPE.TXT, strings: texts },
      ]);
    }
    const announced: DnsRecord[] = [
      { name: instance, ttl: 60, type: TYPE.SRV, priority: 10, weight: 1, port: 4000, target: "a" },
      { name: "a", ttl: 60, type: TYPE.A, address: Uint8Array.of(10, 0, 0, 1) },
      { name: instance, ttl: 60, type: TYPE.TXT, strings: texts },
    ];
    for (const { message, from } of heard.slice(3)) {
      assert.equal(message.response, true);
      assert.deepEqual(message.questions, []);
      assert.deepEqual(message.answers, announced);
      assert.equal(from.port, 5353);
    }
    const at = heard.map((each) => each.at);
    for (const i of [1, 2, 3]) assert.ok(at[i]! - at[i - 1]! < 250, `probes at ${at}`);
    assert.deepEqual([at[4]! - at[3]!, at[5]! - at[4]!], [1_000, 2_000]);
    await registry.deregister(onConnection());
    await world.advance(60_000);
    assert.equal(heard.length, 7);
    assert.deepEqual(heard[6]!.message.answers, announced.map((each) => ({ ...each, ttl: 0 })));
  });

  test("a renewal sends nothing, a change is announced, and expiry and disposal send a goodbye", async () => {
    await using world = new MdnsWorld();
    const heard = await world.listen();
    const registry = world.open("a");
    await registry.register(onConnection(), TTL);
    await world.advance(20_000);
    await registry.register(onConnection(), TTL);
    await world.advance(20_000);
    assert.equal(heard.length, 6);
    const changed = { ...onConnection(), metadata: { type: "other" } };
    await registry.register(changed, { ttl: 5_000 });
    await world.advance(4_000);
    assert.equal(heard.length, 9);
    assert.ok(heard.slice(6).every(({ message }) => message.response && message.answers[0]!.ttl === 5));
    await world.advance(1_000);
    assert.equal(heard.length, 10);
    assert.equal(heard[9]!.message.answers[0]!.ttl, 0);
    await registry.register(onConnection("greeter-2"), TTL);
    await world.advance(10_000);
    await registry[Symbol.asyncDispose]();
    await world.advance(0);
    assert.equal(heard.length, 17);
    assert.equal(heard[16]!.message.answers[0]!.ttl, 0);
  });

  test("two machines with one node id log one warning each, and a restarted one none", async () => {
    await using world = new MdnsWorld();
    const warnings = () => world.lines.filter((line) => /registers with the same node id/.test(line)).length;
    const at = (address: string) => greeter("1.0.0", "fixed", { address });
    const first = world.open("a");
    await first.register(at("10.0.0.1:4000"), TTL);
    await world.advance(10_000);
    await first[Symbol.asyncDispose]();
    const again = world.open("a");
    await again.register(at("10.0.0.1:5000"), TTL);
    await world.advance(10_000);
    assert.equal(warnings(), 0);
    const second = world.open("b");
    for (let i = 0; i < 3; i++) {
      await second.register(at("10.0.0.2:4000"), TTL);
      await again.register(at("10.0.0.1:5000"), TTL);
      await world.advance(20_000);
    }
    assert.equal(warnings(), 2, world.lines.join("\n"));
  });

  test("the response to a query goes directly to its sender, with one message per node that repeats the question", async () => {
    await using world = new MdnsWorld();
    const registry = world.open("a");
    await registry.register({
      ...onConnection("greeter-1"),
      nodes: [...onConnection("greeter-1").nodes, ...onConnection("greeter-2").nodes],
    }, TTL);
    await world.advance(10_000);
    const heard = await world.listen();
    const ask = async (name: string, type: number = TYPE.PTR) => {
      const answers = await world.send({ ...query(name, 77), questions: [{ name, type }] });
      for (const { message } of answers) {
        assert.equal(message.id, 77);
        assert.deepEqual(message.questions, [{ name, type }]);
      }
      return answers.map(({ message }) => types(message.answers).join(" "));
    };
    assert.deepEqual(await ask("greeter.micro"), ["PTR SRV A TXT", "PTR SRV A TXT"]);
    assert.deepEqual(await ask("greeter.micro", TYPE.ANY), ["PTR SRV A TXT", "PTR SRV A TXT"]);
    assert.deepEqual(await ask("greeter.micro", TYPE.TXT), []);
    assert.deepEqual(await ask(LIST), ["PTR SRV A TXT"]);
    assert.deepEqual(await ask("greeter-2.greeter.micro", TYPE.SRV), ["SRV A TXT"]);
    assert.deepEqual(
      await ask("greeter-2.greeter.micro"),
      [],
      "as Go Micro, which probes with that question",
    );
    assert.deepEqual(await ask("other.micro"), []);
    assert.deepEqual(await ask("greeter.local"), []);
    assert.ok(heard.every(({ message }) => !message.response), "nothing is answered to all");
  });

  test("a node that listens on loopback is visible only to processes on the same machine", async () => {
    await using world = new MdnsWorld();
    const outside = await world.listen("b");
    const inside = await world.listen("a");
    const registry = world.open("a");
    await registry.register(greeter("1.0.0", "hidden"), TTL);
    await registry.register(onConnection("shown"), TTL);
    await world.advance(10_000);
    const said = (heard: readonly Heard[]) =>
      new Set(heard.map(({ message }) => [...message.answers, ...message.authorities][0]!.name));
    assert.deepEqual([...said(inside)].sort(), ["hidden.greeter.micro", "shown.greeter.micro"]);
    assert.deepEqual([...said(outside)], ["shown.greeter.micro"]);
    const answers = await world.send(query("greeter.micro", 1), "b");
    assert.deepEqual(answers.map(({ message }) => message.answers[1]!.name), ["shown.greeter.micro"]);
    assert.deepEqual(await ids(world, world.open("b")), ["shown"]);
    assert.deepEqual(await ids(world, world.open("a")), ["hidden", "shown"]);
    await registry.deregister(onConnection("shown"));
    assert.deepEqual(await world.during(world.open("b").listServices()), []);

    const watch = follow(world.open("b"));
    await world.advance(500);
    const texts = await encodePayload(greeter("1.0.0", "liar"), zlib);
    const lie = (address: Uint8Array, name = "liar.greeter.micro"): DnsMessage => ({
      ...query(LIST, 0),
      response: true,
      questions: [],
      answers: [
        { name, ttl: 60, type: TYPE.SRV, priority: 0, weight: 0, port: 80, target: "x" },
        { name: "x", ttl: 60, type: address.length === 4 ? TYPE.A : TYPE.AAAA, address },
        { name, ttl: 60, type: TYPE.TXT, strings: texts },
      ],
    });
    for (const address of [[127, 0, 0, 1], [0, 0, 0, 0], [224, 0, 0, 1]]) {
      await world.send(lie(Uint8Array.from(address)), "a");
    }
    await world.send(lie(Uint8Array.of(10, 0, 0, 9), "liar.other.micro"), "a");
    assert.deepEqual(watch.nodes(), []);
    await world.send(lie(Uint8Array.of(10, 0, 0, 9)), "a");
    assert.deepEqual(watch.nodes(), ["liar"]);
  });
});

describe("mdns, receiving", () => {
  test("a lookup lasts 100 ms, a list twice that, and hears versions of all machines", async () => {
    await using world = new MdnsWorld();
    await world.open("a").register(onConnection("greeter-1", "1.0.0"), TTL);
    await world.open("b").register(onConnection("greeter-2", "2.0.0"), TTL);
    const registry = world.open("c");
    const began = world.clock.now();
    const found = await world.during(registry.getService("greeter"));
    assert.deepEqual(found.map(({ version, nodes }) => `${version} ${nodes[0]!.id}`), [
      "1.0.0 greeter-1",
      "2.0.0 greeter-2",
    ]);
    assert.equal(world.clock.now() - began, 100);
    assert.equal((await world.during(registry.listServices())).length, 2);
    assert.equal(world.clock.now() - began, 300);
  });

  test("a node whose machine loses its power is removed after three polls without a response", async () => {
    await using world = new MdnsWorld();
    await world.open("a").register(onConnection(), { ttl: 3_600_000 });
    await world.open("b").register(onConnection("greeter-2"), { ttl: 3_600_000 });
    const watch = follow(world.open("c"), "greeter");
    await world.advance(60_000);
    assert.deepEqual(watch.nodes(), ["greeter-1", "greeter-2"]);
    world.network.link.unplugged.add("a");
    await world.advance(20_000);
    assert.deepEqual(watch.nodes(), ["greeter-1", "greeter-2"], "two polls may be lost");
    await world.advance(25_000);
    assert.deepEqual(watch.nodes(), ["greeter-2"]);
    world.network.link.unplugged.delete("a");
    await world.advance(13_000);
    assert.deepEqual(watch.nodes(), ["greeter-1", "greeter-2"]);
    assert.deepEqual(watch.kinds, ["sync", "delete", "create"]);
    assert.deepEqual(world.lines, []);
  });

  test("queries for a service stop when its watch ends", async () => {
    await using world = new MdnsWorld();
    await world.open("a").register(onConnection(), TTL);
    const registry = world.open("b");
    const controller = new AbortController();
    const watching = (async () => {
      for await (const _ of registry.watch({ service: "greeter", signal: controller.signal }));
    })();
    const other = follow(registry, "other");
    const heard = await world.listen();
    const asked = () => new Set(heard.flatMap(({ message }) => message.questions.map(({ name }) => name)));
    await world.advance(30_000);
    assert.ok(asked().has("greeter.micro") && asked().has("other.micro"));
    controller.abort();
    await watching;
    await world.advance(15_000);
    (heard as Heard[]).length = 0;
    await world.advance(30_000);
    assert.deepEqual([...asked()], ["other.micro"]);
    assert.deepEqual(other.nodes(), []);
  });

  test("a node with a TTL of 2 s is queried before it expires, and removed if it does not respond", async () => {
    await using world = new MdnsWorld();
    const registry = world.open("a");
    await registry.register(onConnection(), { ttl: 2_000 });
    const watch = follow(world.open("b"), "greeter");
    for (let i = 0; i < 60; i++) {
      await world.advance(500);
      await registry.register(onConnection(), { ttl: 2_000 });
    }
    assert.deepEqual(watch.nodes(), ["greeter-1"]);
    assert.deepEqual(watch.kinds, ["sync"]);
    world.network.link.unplugged.add("a");
    await world.advance(2_100);
    assert.deepEqual(watch.nodes(), []);

    world.network.link.unplugged.delete("a");
    await world.open("c").register(onConnection("brief"), { ttl: 2_000 });
    await world.advance(1_500);
    assert.deepEqual(watch.nodes(), ["brief"]);
    world.network.link.unplugged.add("c");
    await world.advance(2_100);
    assert.deepEqual(watch.nodes(), []);
  });

  test("polls make up for lost announcements, for one service and for all", async () => {
    await using world = new MdnsWorld();
    const one = follow(world.open("b"), "greeter");
    const all = follow(world.open("c"));
    const none = follow(world.open("c"), "other");
    await world.advance(500);
    world.network.link.loses = (data) => data.length > 200;
    const registry = world.open("a");
    await registry.register(onConnection(), TTL);
    await world.advance(5_000);
    assert.deepEqual([one.nodes(), all.nodes()], [[], []]);
    world.network.link.loses = () => false;
    await world.advance(12_000);
    assert.deepEqual([one.nodes(), all.nodes(), none.nodes()], [["greeter-1"], ["greeter-1"], []]);
    await registry.deregister(onConnection());
    await world.advance(0);
    assert.deepEqual([one.nodes(), all.nodes()], [[], []]);
  });

  test("processes on one machine find each other while it has no network", async () => {
    await using world = new MdnsWorld();
    world.network.link.unplugged.add("a");
    const registry = world.open("a");
    await registry.register(onConnection(), TTL);
    assert.deepEqual(await ids(world, world.open("a")), ["greeter-1"]);
    assert.deepEqual(world.lines, []);
  });

  test("invalid packets from other machines are ignored", async () => {
    await using world = new MdnsWorld();
    const registry = world.open("a");
    await registry.register(onConnection(), TTL);
    const watch = follow(world.open("b"));
    await world.advance(5_000);
    const random = seeded(3);
    const [text] = [await encodePayload(onConnection("evil"), zlib)];
    const name = "evil.greeter.micro";
    const good = encodeDns({
      ...query("greeter.micro", 0),
      response: true,
      answers: [
        { name, ttl: 60, type: TYPE.SRV, priority: 0, weight: 0, port: 80, target: "x" },
        { name: "x", ttl: 60, type: TYPE.A, address: Uint8Array.of(10, 0, 0, 9) },
        { name, ttl: 60, type: TYPE.TXT, strings: [...text.slice(0, -1), "00"] },
      ],
    });
    const stranger = await world.network.link.bind("x", { port: 0, receive() {} });
    for (let i = 0; i < 300; i++) {
      const data = good.slice(0, 1 + random.next() * good.length);
      for (let n = 0; n < i % 5; n++) data[Math.floor(random.next() * data.length)] = random.next() * 256;
      await stranger.send(data, { address: "224.0.0.251", port: 5353 });
      await world.advance(0);
    }
    await stranger.send(new Uint8Array(0), { address: "224.0.0.251", port: 5353 });
    await stranger.send(utf8("GET / HTTP/1.1\r\n\r\n"), { address: "224.0.0.251", port: 5353 });
    await stranger[Symbol.asyncDispose]();
    await world.advance(1_000);
    assert.ok(watch.nodes().includes("greeter-1"));
    assert.equal(watch.error, undefined);
    assert.ok((await ids(world, world.open("c"))).includes("greeter-1"));
  });
});

describe("mdns, errors", () => {
  test("names, ids and addresses that DNS cannot carry are errors that say what to do", async () => {
    await using world = new MdnsWorld();
    const registry = world.open();
    const uuid = "9c35f0c4-5a5f-4d0e-8a4b-0d6a3a0d1b6e";
    const refused = (record: ServiceRecord, pattern: RegExp) =>
      assert.rejects(
        registry.register(record, TTL),
        (error) => error instanceof RangeError && pattern.test(error.message),
      );
    const named = (name: string) => ({ ...onConnection(`${name}-${uuid}`), name });
    await registry.register(named("a-service-of-26-characters"), TTL);
    await registry.register(named("acme.a-service-of-26-characters"), TTL);
    await refused(
      named("a-service-of-27-characters-"),
      /26 bytes are left for the name .* shorten it, put dots into it/,
    );
    await refused(
      { ...onConnection(), name: "a..b" },
      /cannot hold a service named "a\.\.b": each part between dots/,
    );
    await refused({ ...onConnection(), name: "_services" }, /none may be "_services"/);
    await refused(
      greeter("1", "a", { address: "localhost:80" }),
      /"localhost:80".*must be an IP address and a port.*--server_advertise/,
    );
    await refused(greeter("1", "a", { address: "0.0.0.0:80" }), /must be an IP address/);
    await refused({ ...onConnection(), metadata: { x: "x".repeat(70_000) } }, /must fit into 65536 bytes/);
    assert.equal(world.clock.pending > 0, true);
    assert.deepEqual(await ids(world, world.open(), "_services"), []);
  });

  test("a record that fits no datagram is rejected, and a large one logs a warning", async () => {
    await using world = new MdnsWorld();
    const registry = world.open();
    const random = seeded(1);
    const noise = (length: number) =>
      Array.from({ length }, () => String.fromCharCode(33 + random.next() * 90)).join("");
    await registry.register({ ...onConnection(), metadata: { x: noise(6_000) } }, TTL);
    assert.match(
      world.lines.join(""),
      /warn {2}mdns record is large.*service=greeter bytes=1\d{4} advised=9000/,
    );
    await assert.rejects(
      registry.register({ ...onConnection(), metadata: { x: noise(45_000) } }, TTL),
      /does not fit into a datagram/,
    );
  });

  test("a runtime without datagrams and invalid options are rejected", () => {
    const system = {
      clock: new VirtualClock(),
      random: seeded(1),
      platform: { runtime: "workers", hostname: "x" },
    } as unknown as System;
    assert.throws(
      () => createMdnsRegistry({ system }),
      (error) =>
        error instanceof MuonError && error.status === "unimplemented" &&
        /workers has none: choose another/.test(error.detail),
    );
    const world = new MdnsWorld();
    for (const bad of [{ timeout: 0 }, { poll: Number.NaN }, { timeout: Infinity }]) {
      assert.throws(() => world.open("a", bad), RangeError);
    }
  });

  test("a port that another program uses exclusively is reported, and tried again later", async () => {
    await using world = new MdnsWorld();
    const other = await world.network.link.bind("a", { port: 5353, receive() {} });
    const registry = world.open("a");
    const is = (error: unknown) =>
      error instanceof MuonError && error.status === "unavailable" &&
      /UDP port 5353.*EADDRINUSE.*another --registry/.test(error.detail);
    await assert.rejects(registry.register(onConnection(), TTL), is);
    await assert.rejects(world.during(registry.getService("greeter")), is);
    const watch = follow(registry);
    await world.advance(10);
    assert.ok(is(watch.error));
    await other[Symbol.asyncDispose]();
    await registry.register(onConnection(), TTL);
    assert.deepEqual(await ids(world, registry), ["greeter-1"]);
  });

  test("a signal ends a lookup early, and so does disposal", async () => {
    await using world = new MdnsWorld();
    const registry = world.open();
    const controller = new AbortController();
    const asked = registry.getService("greeter", { signal: controller.signal });
    const ended = assert.rejects(asked, /enough/);
    await world.advance(10);
    controller.abort(new Error("enough"));
    await ended;
    const { signal } = new AbortController();
    const late = [undefined, signal].map((signal) =>
      assert.rejects(registry.listServices({ signal }), /is closed/)
    );
    await world.advance(10);
    await registry[Symbol.asyncDispose]();
    await Promise.all(late);
  });
});

test("two namespaces and none find only their own services", async () => {
  await using world = new MdnsWorld();
  const namespaces = ["shop", "shop-2", undefined];
  for (const [at, namespace] of namespaces.entries()) {
    await world.open("writer", { namespace }).register(onConnection(`node-${at}`), TTL);
  }
  for (const [at, namespace] of namespaces.entries()) {
    const found = await world.during(world.open("reader", { namespace }).getService("greeter"));
    assert.deepEqual(found.flatMap(({ nodes }) => nodes.map(({ id }) => id)), [`node-${at}`]);
  }
});
