// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../tests/fixtures/tls.ts";
import { responseOn } from "../../tests/support/raw_http.ts";
import { testClientCertificates, testMachineHost } from "../../tests/support/suites/machine_host.ts";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import { machineClock } from "../machine/clock.ts";
import { dialWs } from "./dial.ts";
import { serveNet } from "./net_host.ts";

// On whatever runtime this runs: the net host and ws are the same for all.
const subject = { serve: (options: HostOptions) => serveNet(options), dial: dialWs };
testMachineHost("net, dialled with ws", subject);
testClientCertificates("net, dialled with ws", subject);

test("a client that does not wait for 100 Continue can finish sending, and gets the refusal", async () => {
  await using host = await serveNet();
  const socket = connect({
    port: Number(host.addresses[0]!.split(":")[1]),
    host: "127.0.0.1",
    allowHalfOpen: true,
  });
  const closed = once(socket, "close");
  socket.write("POST / HTTP/1.1\r\nhost: muon\r\nexpect: 100-continue\r\ncontent-length: 6000000\r\n\r\n");
  const [answer] = await once(socket, "data");
  socket.resume().end(new Uint8Array(6_000_000));
  assert.match(String(answer), /^HTTP\/1.1 404 [^]*connection: close/i);
  assert.deepEqual(await closed, [false]);
});

test("a drain answers the connections that wait to be accepted, however slow the machine is", async () => {
  let now = 0;
  const clock = Object.create(machineClock, { now: { value: () => now += 1_000 } });
  await using host = await serveNet({}, { clock });
  host.mount({ name: "page", matches: () => true, fetch: () => new Response("well") });
  const port = Number(host.addresses[0]!.split(":")[1]);
  const sockets = Array.from({ length: 50 }, () => connect(port, "127.0.0.1"));
  await Promise.all(sockets.map((socket) => once(socket, "connect")));
  const answers = sockets.map(async (socket) => {
    socket.write("GET / HTTP/1.1\r\nhost: muon\r\n\r\n");
    const [answer] = await Promise.race([once(socket, "data"), once(socket, "close")]).catch(() => []);
    socket.destroy();
    return String(answer);
  });
  await host.drain(new AbortController().signal);
  for (const answer of await Promise.all(answers)) assert.match(answer, /^HTTP\/1.1 (200|503) /);
});

test("a renewal of the certificate keeps the open connections and the port", async () => {
  const tls = { cert: SERVER_CERT, key: SERVER_KEY };
  await using host = await serveNet({ tls });
  const port = Number(host.addresses[0]!.split(":")[1]);
  const open = () =>
    connectTls({ host: "127.0.0.1", port, servername: "localhost", ca: CA_CERT }).on("error", () => {});
  const earlier = open();
  for (const connection of [() => earlier, () => earlier, open]) {
    const socket = connection();
    socket.write("GET / HTTP/1.1\r\nhost: muon\r\n\r\n");
    assert.equal((await responseOn(socket)).status, 404);
    host.renew(tls);
  }
});

test("a request with many headers arrives whole, and without the trailers of the previous request", async () => {
  await using host = await serveNet();
  const fetch = ({ headers }) => new Response(null, { headers: { "x-count": `${[...headers].length}` } });
  host.mount({ name: "page", matches: ({ path }) => path === "/many", fetch });
  const socket = connect(Number(host.addresses[0]!.split(":")[1]), "127.0.0.1");
  for (const count of [80, 3, 40]) {
    const lines = Array.from({ length: count - 2 }, (_, index) => `x-${index}: a\r\n`);
    const head = `POST /many HTTP/1.1\r\nhost: muon\r\ntransfer-encoding: chunked\r\n${lines.join("")}\r\n`;
    socket.write(`${head}0\r\nx-trailer: a\r\n\r\n`);
    assert.equal((await responseOn(socket)).headers.get("x-count"), `${count}`);
  }
  socket.destroy();
});

test("a token, content type or host that is repeated with the same value counts once", async () => {
  await using host = await serveNet();
  const sent = { authorization: "Digest a=1, b=2", "content-type": "application/json", host: "muon" };
  let seen;
  const fetch = ({ headers }) => {
    seen = Object.keys(sent).map((name) => headers.get(name));
    return new Response("ok");
  };
  host.mount({ name: "page", matches: () => true, fetch });
  const socket = connect(Number(host.addresses[0]!.split(":")[1]), "127.0.0.1");
  const lines = Object.entries(sent).map(([name, value]) =>
    `${name}: ${value}\r\n${name.toUpperCase()}: ${value}\r\n`
  );
  socket.write(`GET / HTTP/1.1\r\n${lines.join("")}\r\n`);
  await once(socket, "data");
  socket.destroy();
  assert.deepEqual(seen, Object.values(sent));
});
