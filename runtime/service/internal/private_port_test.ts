import assert from "node:assert/strict";
import { test } from "node:test";
import { forPrivatePeers } from "./private_port.ts";

const STRANGER = { address: "8.8.4.4:4000" };
const NEIGHBOUR = { address: "10.0.0.9:4000" };

/** Returns a protocol that serves everything, as a port would mount it, and the port's surroundings. */
function mounted({ name = "calls", ...port } = {}) {
  const world = { now: 0, addresses: ["198.52.100.5", "2001:db9:0:1::5"], warnings: [] };
  const serve = () => "served";
  const [protocol] = forPrivatePeers([{
    name,
    matches: serve,
    fetch: serve,
    answer: serve,
    socket: serve,
    stream: serve,
  }], {
    hostname: "0.0.0.0",
    options: {},
    system: { clock: { now: () => world.now }, platform: { interfaceAddresses: () => [...world.addresses] } },
    log: { warn: (message, fields) => world.warnings.push(`${fields.peer} ${message}`) },
    ...port,
  });
  const serves = (address, path = "/") =>
    protocol.answer({ url: `http://shop${path}` }, { address }) === "served";
  return { protocol, world, serves };
}

test("a wildcard port serves each address that the internet does not route, and its own IPv6 network", () => {
  const { serves, world } = mounted();
  const inside =
    "127.0.0.1 [::1] 10.1.2.3 172.16.0.1 172.20.0.1 172.31.0.1 192.168.1.1 100.64.0.1 100.99.0.1 " +
    "100.110.0.1 100.127.0.1 [fd12::1] [fc00::1] [::ffff:10.0.0.1] [2001:db9:0:1:a:b:c:d] 198.52.100.5 " +
    "240.10.0.2 255.1.1.1 198.18.0.1 198.19.255.1 169.254.1.1 192.0.0.8 192.0.2.1 198.51.100.1 203.0.113.1 " +
    "[fe80::1%eth0] [fec0::1] [2001:db8::1] [2001:2::1] [3fff::1] [::ffff:240.0.0.1]";
  for (const ip of inside.split(" ")) assert.ok(serves(`${ip}:1`), ip);
  assert.deepEqual(world.warnings, []);
  const outside =
    "110.0.0.1 8.10.0.1 172.15.0.1 172.32.0.1 192.169.0.1 100.63.0.1 100.128.0.1 198.52.100.6 " +
    "[::ffff:8.8.8.8] [2001:db9:0:2::5] [fd::1] [2001:fd12::1] [1::ffff:0.0.0.1] [f::ffff:d12:1] " +
    "24.0.0.1 223.255.0.1 198.17.0.1 198.20.0.1 169.25.4.1 192.0.0.9 192.0.1.1 192.0.20.1 203.0.114.1 " +
    "[64:ff9b::808:808] [64:ff9b:1::808:808] [::ffff:808:808] [2001:db80::1] [2001:2:1::1] [3fff:1000::1] [2a00::1]";
  for (const ip of outside.split(" ")) assert.ok(!serves(`${ip}:1`), ip);
  assert.ok(!serves(""));
  assert.equal(world.warnings.length, 1);
  assert.match(world.warnings[0], /^110\.0\.0\.1 .*--allow_public_peers/);
});

test("a named address, client certificates or the option serve everybody", () => {
  const tls = { cert: "c", key: "k" };
  for (
    const port of [{ hostname: "::" }, { hostname: "::ffff:0.0.0.0" }, { hostname: "::ffff:0:0" }, { tls }, {
      options: { allowPublicPeers: false },
    }]
  ) {
    assert.ok(!mounted(port).serves(STRANGER.address));
  }
  const named = ["203.0.113.0", "::5", "0.shop"].map((hostname) => ({ hostname }));
  for (
    const port of [...named, { tls: { ...tls, clientCa: "a" } }, { options: { allowPublicPeers: true } }]
  ) {
    assert.ok(mounted(port).serves(STRANGER.address));
  }
});

test("the machine's networks are read again, and a lookup that fails opens nothing", () => {
  const { serves, world } = mounted();
  const peer = "[2001:db9:0:2::9]:1";
  assert.ok(!serves(peer));
  world.addresses = ["2001:db9:0:2::5"];
  world.now = 4_999;
  assert.ok(!serves(peer));
  world.now = 5_000;
  assert.ok(serves(peer));
  world.addresses = [];
  world.now = 9_999;
  assert.ok(serves(peer));
  const denied = mounted();
  denied.world.addresses = undefined;
  assert.ok(!denied.serves(peer));
});

test("each kind of request is refused in its own form", async () => {
  const { protocol } = mounted();
  const request = new Request("http://shop/shop.Shop/Customers");
  const response = protocol.fetch(request, STRANGER);
  assert.equal(response.headers.get("content-type"), "application/json");
  const { id, status } = await response.json();
  assert.deepEqual([response.status, id, status], [403, "muon.host", "permission_denied"]);
  assert.equal(protocol.socket({ close: (code) => code }, STRANGER), 1008);
  let sent;
  const stream = { headers: [], writeHeaders: (fields, end) => sent = { fields, end } };
  assert.equal(protocol.stream(stream, STRANGER), undefined);
  assert.deepEqual(sent.fields.slice(0, 3).map(({ name, value }) => `${name} ${value}`), [
    ":status 200",
    "content-type application/grpc",
    "grpc-status 7",
  ]);
  assert.equal(sent.end, true);
  assert.deepEqual(
    [
      protocol.matches(),
      protocol.fetch(request, NEIGHBOUR),
      protocol.socket({}, NEIGHBOUR),
      protocol.stream(stream, NEIGHBOUR),
    ],
    Array(4).fill("served"),
  );
});

test("probes stay open, but metrics do not, and no call passes under the path of a probe", () => {
  for (const name of ["ops", "routes"]) {
    const { serves, protocol } = mounted({ name });
    assert.deepEqual(
      ["/healthz", "/readyz?full", "/metrics", "/healthz/more"].map((path) => serves(STRANGER.address, path)),
      [true, true, false, false],
    );
    assert.equal(protocol.fetch(new Request("http://shop/readyz"), STRANGER), "served");
  }
  const { serves, protocol } = mounted();
  assert.ok(!serves(STRANGER.address, "/healthz"));
  const health = "/grpc.health.v1.Health/Check";
  const streamTo = (path) => ({
    headers: [{ name: "x", value: health }, { name: ":path", value: path }],
    writeHeaders() {},
  });
  assert.equal(protocol.stream(streamTo(health), STRANGER), "served");
  assert.equal(protocol.stream(streamTo("/shop.Shop/Customers"), STRANGER), undefined);
});

test("a protocol keeps what the host chooses it by, and gains nothing", () => {
  const port = { hostname: "::", options: {}, system: {} };
  const socket = () => {};
  const [plain, sockets] = forPrivatePeers([{ name: "a" }, {
    name: "b",
    subprotocol: "s",
    text: true,
    notFoundHint: "h",
    socket,
  }], port);
  assert.deepEqual(Object.keys(plain), ["name", "matches"]);
  assert.deepEqual([sockets.name, sockets.subprotocol, sockets.text, sockets.notFoundHint], [
    "b",
    "s",
    true,
    "h",
  ]);
});
