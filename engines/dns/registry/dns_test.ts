// test: programs
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { system as machine } from "../../../mod.ts";
import { testReadOnlyRegistry } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { idsOf, recordedLog, watchOf } from "../../../tests/support/registries.ts";
import { without } from "../../../tools/programs.ts";
import { writeZone } from "../../../tools/servers/dns.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { parseDnsAddress } from "./address.ts";
import { createDnsRegistry } from "./dns.ts";
import { candidateNamesOf, parseResolvConf } from "./search.ts";

const system = await machine();
const skip = without("dns");
const SRV = "_muon._tcp.{service}.test";

async function serverWith(zone) {
  const server = await startServer("dns", { kind: { prepare: (setup) => writeZone(setup, zone) } });
  const open = (address, options = {}) =>
    createDnsRegistry({
      address: `${address}${address.includes("?") ? "&" : "?"}server=${server.address}&interval=50`,
      system,
      ...options,
    });
  return Object.assign(server, { open });
}

const srv = (service, host, rest) => `srv-host=_muon._tcp.${service}.test,${host}.test,${rest}`;
const host = (name, ...ips) => `host-record=${name}.test,${ips.join()}`;

for (const [kind, pattern] of Object.entries({ SRV, A: "{service}.test:80" })) {
  testReadOnlyRegistry({
    name: `dns with ${kind} records`,
    skip,
    async create() {
      const server = await serverWith([]);
      const registry = await server.open(`${pattern}?services=greeter,other`);
      const zone = {};
      return {
        registry,
        advance: (ms) => sleep(ms),
        async list(service, count) {
          const ips = Array.from({ length: count }, (_, n) => `127.0.0.${n + 1}`);
          zone[service] = ips.flatMap((ip, n) =>
            kind === "A"
              ? [host(service, ip)]
              : [srv(service, `h${n}.${service}`, 80), host(`h${n}.${service}`, ip)]
          );
          writeZone(server.setup, Object.values(zone).flat());
          await server.restart();
          return ips.map((ip) => `${ip}:80`);
        },
        async [Symbol.asyncDispose]() {
          await registry[Symbol.asyncDispose]();
          await server[Symbol.asyncDispose]();
        },
      };
    },
  });
}

describe("dns registry", { skip }, () => {
  test("the lowest priority that has addresses is used, with its weights", async () => {
    await using server = await serverWith([
      ...[srv("greeter", "gone", "1,0,1"), srv("greeter", "a", "2,5,30"), srv("greeter", "b", "3,5,0")],
      ...[srv("greeter", "a", "4,9,1"), host("a", "127.0.0.1", "::1"), host("b", "::1")],
      "srv-host=_muon._tcp.nobody.test",
    ]);
    await using registry = await server.open(SRV);
    assert.deepEqual(
      (await registry.getService("greeter"))[0].nodes.map(({ address, metadata }) => [address, metadata]),
      [
        ["127.0.0.1:2", { muon: "muon.v1", weight: "30" }],
        ["[::1]:3", { muon: "muon.v1", weight: "0.01" }],
      ],
    );
    assert.deepEqual(await registry.getService("nobody"), []);
  });

  test("the protocol is the first label of the name, else that of ?protocol=", async () => {
    await using server = await serverWith([
      "srv-host=_grpc._tcp.pay.test,pay.test,1",
      host("pay", "127.0.0.1"),
    ]);
    const cases = {
      "_grpc._tcp.{service}.test?protocol=connect": { protocol: "grpc" },
      "{service}.test:1?protocol=connect&secure=true": {
        muon: "connect",
        secure: "true",
        muon_server_names: "pay.test",
      },
    };
    for (const [address, expected] of Object.entries(cases)) {
      await using registry = await server.open(address);
      const { weight: _, ...metadata } = (await registry.getService("pay"))[0].nodes[0].metadata;
      assert.deepEqual(metadata, expected);
    }
  });

  test("a certificate may have the name that was looked up, and an SRV target only below that name", async () => {
    await using server = await serverWith([
      ...[
        srv("pay", "a.pay", 1),
        host("a.pay", "127.0.0.1"),
        srv("pay", "notpay", 2),
        host("notpay", "127.0.0.1"),
      ],
    ]);
    const cases = {
      "": ["pay,pay.test,a.pay.test", "pay,pay.test"],
      "&servername={service}.example": ["pay.example", "pay.example"],
    };
    for (const [option, names] of Object.entries(cases)) {
      await using registry = await server.open(`_muon._tcp.{service}?search=test&secure=true${option}`);
      const [{ nodes }] = await registry.getService("pay");
      assert.deepEqual(nodes.map(({ metadata }) => metadata.muon_server_names), names);
    }
  });

  test("search domains, {dashed} and {namespace} complete a name", async () => {
    await using server = await serverWith([
      host("shop-orders.staging.two", "127.0.0.2"),
      host("pay.one", "127.0.0.1"),
    ]);
    await using staging = await server.open("{dashed}.{namespace}:80?search=one.test,two.test", {
      namespace: "staging",
    });
    assert.deepEqual(await idsOf(staging, "shop.orders"), ["127.0.0.2:80"]);
    await using plain = await server.open("{service}:80?search=two.test,one.test");
    assert.deepEqual(await idsOf(plain, "pay"), ["127.0.0.1:80"]);
    await assert.rejects(server.open(SRV, { namespace: "staging" }), /It needs \{namespace\}/);
  });

  test("the machine's search domains are those of resolv.conf", async () => {
    await using server = await serverWith([host("pay.shop.svc", "127.0.0.1")]);
    const conf = new TextEncoder().encode("search shop.svc.test svc.test\noptions ndots:5\n");
    const platform = Object.create(system.platform, {
      files: { value: { read: () => Promise.resolve(conf) } },
      dns: { value: () => system.platform.dns([server.address]) },
    });
    await using registry = await createDnsRegistry({
      address: "{service}:80",
      system: { ...system, platform },
    });
    for (const name of ["pay", "pay.shop"]) assert.deepEqual(await idsOf(registry, name), ["127.0.0.1:80"]);
  });

  test("an answer that is too large for UDP is complete", async () => {
    const numbers = Array.from({ length: 200 }, (_, n) => n + 1);
    await using server = await serverWith(
      numbers.flatMap((n) => [srv("big", `host-number-${n}`, 80), host(`host-number-${n}`, `127.0.0.${n}`)]),
    );
    await using registry = await server.open(SRV);
    assert.equal((await idsOf(registry, "big")).length, 200);
  });

  test("while the server is away, lookups fail and watches keep their nodes", async () => {
    await using server = await serverWith([host("greeter", "127.0.0.1")]);
    const { log, count } = recordedLog();
    await using registry = await server.open("{service}.test:80", { log });
    await using watch = watchOf(registry, "greeter");
    await watch.sees("127.0.0.1:80");
    await server.kill();
    await assert.rejects(registry.getService("greeter"), {
      status: "unavailable",
      detail: /^DNS at 127.0.0.1:\d+: no answer for greeter.test: E/,
    });
    await until(() => count(/registry cannot be read/) === 1);
    assert.equal(watch.events.length, 1);
    writeZone(server.setup, [host("greeter", "127.0.0.2")]);
    await server.restart();
    await watch.sees("127.0.0.2:80");
    assert.equal(registry.away, 0);
  });

  test("SERVFAIL is a failure, not an empty list", async () => {
    const socket = createSocket("udp4").on("message", (question, { port, address }) => {
      question.writeUInt16BE(0x8182, 2);
      socket.send(question, port, address);
    });
    await once(socket.bind(0, "127.0.0.1"), "listening");
    try {
      await using registry = await createDnsRegistry({
        address: `${SRV}?server=127.0.0.1:${socket.address().port}`,
        system,
      });
      await assert.rejects(registry.getService("greeter"), { status: "unavailable" });
    } finally {
      socket.close();
    }
  });

  test("without ?services=, listing is refused", async () => {
    await using server = await serverWith([]);
    await using registry = await server.open(SRV);
    await assert.rejects(registry.listServices(), { status: "unimplemented", detail: /\?services=/ });
    await assert.rejects(registry.watch()[Symbol.asyncIterator]().next(), { status: "unimplemented" });
  });
});

describe("addresses of DNS", () => {
  test("a wrong one says what is wrong", () => {
    const cases = {
      "": /no \{service\}/,
      "{service}:0": /no name/,
      "{service}/x:80": /no name/,
      "{service}.{namespace}:80": /--namespace is not set/,
      "{service}:80?server=ns.test": /IP address/,
      "{service}:80?interval=1": /at least 50 ms/,
      "{service}:80?protocol=ftp": /value of protocol/,
      "{service}:80?ttl=1": /Its options are/,
    };
    for (const [address, message] of Object.entries(cases)) {
      assert.throws(() => parseDnsAddress(address, undefined), { name: "TypeError", message });
    }
  });

  test("any text is read or refused, and a service stays within its domain", () => {
    const random = seeded(32);
    const parts = [
      "{service}",
      "{dashed}",
      ".",
      "a",
      "_",
      ":",
      "80",
      "?",
      "&",
      "=",
      "server",
      "%",
      " ",
      "\n",
      "{",
    ];
    const text = () =>
      Array.from({ length: random.next() * 6 }, () => parts[Math.floor(random.next() * parts.length)]).join(
        "",
      );
    const { nameOf } = parseDnsAddress("{service}.test:80", undefined);
    for (let n = 0; n < 5_000; n++) {
      assert.match(nameOf(text()) ?? "x.test", /^[\w-]+(\.[\w-]+)*\.test$/);
      try {
        parseDnsAddress(text(), undefined);
      } catch (error) {
        assert.match(error.message, /^Address of DNS must be/);
      }
    }
  });

  test("a name with enough dots is tried first as it is, and one with a final dot only so", () => {
    const search = parseResolvConf("# search no\ndomain old\nsearch a. b ; c\noptions timeout:1 ndots:2\n");
    assert.deepEqual(candidateNamesOf("x.y", search), ["x.y.a", "x.y.b", "x.y"]);
    assert.deepEqual(candidateNamesOf("x.y.z", search), ["x.y.z", "x.y.z.a", "x.y.z.b"]);
    assert.deepEqual(candidateNamesOf("x.", search), ["x"]);
  });
});
