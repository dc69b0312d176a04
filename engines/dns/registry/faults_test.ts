/** The `dns` registry on servers that fail in part. */
// test: every runtime
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { system as machine } from "../../../mod.ts";
import { idsOf, recordedLog } from "../../../tests/support/registries.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { decodeDns, decodeResponse, encodeDns, TYPE } from "../../../runtime/base/util/dns_message.ts";
import { createDnsRegistry } from "./dns.ts";

const system = await machine();
const SERVFAIL = 2;
const REFUSED = 5;

const a = (last) => ({ type: TYPE.A, address: Uint8Array.of(127, 0, 0, last) });
const srv = (target) => ({ type: TYPE.SRV, target, port: 80, priority: 0, weight: 1 });

/** `zone` has records or a response code for each name. Over UDP, it sends three records, through `datagrams`. */
async function serverOf(zone, { tcp = true, datagrams = (bytes) => [bytes] } = {}) {
  function respond(query, limit) {
    const message = decodeDns(query);
    const [{ name, type }] = message.questions;
    const entry = zone[name] ?? [];
    const records = Array.isArray(entry) ? entry.filter((record) => record.type === type) : [];
    const answers = records.slice(0, limit).map((record) => ({ name, ttl: 0, ...record }));
    return encodeDns({ ...message, response: true, answers }).with(3, Array.isArray(entry) ? 0 : entry);
  }
  const [port] = await freePorts();
  const udp = createSocket("udp4").on("message", (query, from) => {
    for (const bytes of datagrams(respond(query, 3))) udp.send(bytes, from.port, from.address);
  });
  const listener = createServer((socket) => {
    socket.on("error", () => {}).once("data", (query) => {
      if (!tcp) return socket.destroy();
      const bytes = respond(query.subarray(2));
      socket.write(Uint8Array.of(bytes.length >> 8, bytes.length & 0xff), () => socket.end(bytes));
    });
  });
  await once(udp.bind(port, "127.0.0.1"), "listening");
  await once(listener.listen(port, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${port}`,
    [Symbol.dispose]() {
      udp.close();
      listener.close();
    },
  };
}

function open(servers, { pattern = "{service}:80", query = "", log } = {}) {
  return createDnsRegistry({
    address: `${pattern}?server=${servers.map(({ address }) => address)}${query}`,
    system,
    log,
  });
}

test("a list that the server cuts is read over TCP, and never silently taken for the whole list", async () => {
  const zone = { greeter: [1, 2, 3, 4, 5].map(a) };
  const { log, count } = recordedLog();
  for (const [tcp, nodes, warnings] of [[true, 5, 0], [false, 3, 1]]) {
    using server = await serverOf(zone, { tcp });
    await using registry = await open([server], { log });
    await idsOf(registry);
    assert.deepEqual([(await idsOf(registry)).length, count(/may lack nodes/)], [nodes, warnings]);
  }
  using truncating = await serverOf(zone, { tcp: false, datagrams: (bytes) => [bytes.with(2, 0x82)] });
  await using registry = await open([truncating]);
  await assert.rejects(idsOf(registry), { status: "unavailable" });
});

test("a server that is silent, fails or refuses hides no other, and a silent server is then avoided", async () => {
  let unanswered = 0;
  using silent = await serverOf({}, {
    datagrams() {
      unanswered++;
      return [];
    },
  });
  using failing = await serverOf({ greeter: SERVFAIL });
  using refusing = await serverOf({ greeter: REFUSED });
  using good = await serverOf({ greeter: [a(1)] });
  await using registry = await open([silent, failing, refusing, good]);
  for (let n = 0; n < 2; n++) assert.deepEqual(await idsOf(registry), ["127.0.0.1:80"]);
  assert.equal(unanswered, 1);
});

test("a failing search domain is skipped, unless the service is known to be there", async () => {
  const zone = { "greeter.one": SERVFAIL, "greeter.two": [a(2)], greeter: [a(3)], "new.one": SERVFAIL };
  using server = await serverOf(zone);
  await using registry = await open([server], { query: "&search=one,two" });
  assert.deepEqual(await idsOf(registry), ["127.0.0.2:80"]);
  zone["greeter.two"] = SERVFAIL;
  await assert.rejects(idsOf(registry), /no answer for greeter.two: ESERVFAIL/);
  Object.assign(zone, { "greeter.two": [], greeter: [] });
  assert.deepEqual(await idsOf(registry), []);
  await assert.rejects(idsOf(registry, "new"), /no answer for new.one/);
});

test("a failing SRV target or service hides no other, and keeps its known nodes", async () => {
  const zone = { greeter: ["x", "y", "z"].map(srv), lost: [srv("z")], x: [a(1)], y: [a(2)], z: SERVFAIL };
  using server = await serverOf(zone);
  const { log, count } = recordedLog();
  await using registry = await open([server], { pattern: "{service}", query: "&services=lost,greeter", log });
  assert.deepEqual(await registry.listServices(), [{ name: "greeter", version: "" }]);
  zone.y = SERVFAIL;
  assert.deepEqual(await idsOf(registry), ["127.0.0.1:80", "127.0.0.2:80"]);
  assert.deepEqual([count(/target z of greeter/), count(/service lost/)], [1, 1]);
  zone.greeter = [srv("y")];
  assert.deepEqual(await idsOf(registry), ["127.0.0.2:80"]);
  zone.greeter = [srv("x"), { ...srv("y"), port: 81 }];
  assert.deepEqual(await idsOf(registry), ["127.0.0.1:80"]);
  zone.greeter = SERVFAIL;
  await assert.rejects(registry.listServices(), { status: "unavailable" });
  zone.lost = [];
  assert.deepEqual(await registry.listServices(), [{ name: "greeter", version: "" }]);
});

test("an invalid record, and a response to another query, are left out", async () => {
  const zone = { greeter: [{ type: TYPE.A, address: new Uint8Array(5) }, a(1)] };
  using server = await serverOf(zone, {
    datagrams(bytes) {
      const wrong = bytes.with(-1, 9);
      const otherId = wrong.with(0, wrong[0] ^ 1);
      const otherName = wrong.with(13, "x".charCodeAt(0));
      return [Buffer.from("?"), otherId, otherName, bytes];
    },
  });
  await using registry = await open([server]);
  assert.deepEqual(await idsOf(registry), ["127.0.0.1:80"]);
});

if (system.platform.runtime === "deno") {
  test("Deno needs no network permission but that for the server", async () => {
    using server = await serverOf({ greeter: [a(1)] });
    const running = promisify(execFile)(process.execPath, [
      "run",
      "--no-prompt",
      `--allow-net=${server.address}`,
      "-",
    ]);
    running.child.stdin.end(
      `import { createDns } from "${new URL("../../../adapters/net/dns.ts", import.meta.url)}";
      console.log(...await createDns(["${server.address}"]).addresses("greeter", 4));`,
    );
    assert.equal((await running).stdout, "127.0.0.1\n");
  });
}

test("a damaged response is read or refused, and a part of a response is always refused", () => {
  const answers = [a(1), srv("x.test"), a(2)].map((record) => ({ name: "x.test", ttl: 0, ...record }));
  const bytes = encodeDns({
    id: 1,
    response: true,
    questions: [],
    answers,
    authorities: [],
    additionals: [],
  });
  assert.deepEqual(decodeResponse(bytes).answers, answers);
  for (const length of bytes.keys()) assert.equal(decodeResponse(bytes.subarray(0, length)), undefined);
  const random = seeded(7);
  for (let n = 0; n < 2_000; n++) {
    const damaged = bytes.with(Math.floor(random.next() * bytes.length), random.next() * 256);
    assert.ok((decodeResponse(damaged)?.answers.length ?? 0) <= answers.length);
  }
});
