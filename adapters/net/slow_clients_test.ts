// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { responseOn, socketTo } from "../../tests/support/raw_http.ts";
import { serveNet } from "./net_host.ts";

test("an exposed host closes connections whose headers or body stall, and keeps the others", async () => {
  const clock = new VirtualClock();
  const limits = { ...LIMITS, headersTimeout: 4_000, bodyTimeout: 8_000 };
  await using host = await serveNet({ exposed: true, limits }, { clock });
  const released = Promise.withResolvers<void>();
  const read = { "/stalls": 0, "/trickles": 0, "/slow": 0, "/": 0 };
  host.mount({
    name: "test",
    matches: () => true,
    async fetch(request) {
      const { pathname } = new URL(request.url);
      for await (const chunk of request.body ?? []) read[pathname] += chunk.length;
      if (pathname === "/slow") await released.promise;
      return new Response("ok");
    },
  });
  const head = (path, length) => `POST ${path} HTTP/1.1\r\nhost: x\r\ncontent-length: ${length}\r\n\r\n`;
  const open = async (first) => {
    const socket = socketTo(host.addresses[0]).resume();
    await once(socket, "connect");
    socket.write(first);
    return socket;
  };
  const [silent, headers, idle, again] = await Promise.all(
    ["", "POST / HTTP/1.1\r\nx: ", `${head("/", 1)}a`, `${head("/", 1)}a`].map(open),
  );
  const [stalls, trickles, slow] = await Promise.all(
    [`${head("/stalls", 9)}a`, `${head("/trickles", 16)}a`, `${head("/slow", 1)}a`].map(open),
  );
  await until(() => Object.values(read).join() === "1,1,1,2" && idle.bytesRead > 0 && again.bytesRead > 0);
  for (let second = 1; second < 15; second++) {
    await clock.advance(1_000);
    if (second === 2) again.write("POST / HTTP/1.1\r\nx: ");
    else if (second > 2) again.write("a");
    headers.write("a");
    trickles.write("a");
    await until(() => read["/trickles"] === second + 1);
  }
  await until(() => [silent, headers, again, stalls].every(({ destroyed }) => destroyed));
  const responses = [idle, trickles, slow].map((socket) => responseOn(socket));
  idle.write(`${head("/", 1)}a`);
  trickles.write("a");
  released.resolve();
  assert.deepEqual((await Promise.all(responses)).map(({ status }) => status), [200, 200, 200]);
  for (const socket of [idle, trickles, slow]) socket.destroy();
});

test("a body that its handler has paused does not count as stalled", async () => {
  const clock = new VirtualClock();
  const limits = { ...LIMITS, bodyTimeout: 8_000 };
  await using host = await serveNet({ exposed: true, limits }, { clock });
  const released = Promise.withResolvers<void>();
  let arrived = 0;
  host.mount({
    name: "test",
    matches: () => true,
    async fetch(request) {
      const reader = request.body.getReader();
      let size = 0;
      arrived++;
      await released.promise;
      for (let part; !(part = await reader.read()).done;) size += part.value.length;
      return new Response(`${size}`);
    },
  });
  const size = 2_000_000;
  const socket = socketTo(host.addresses[0]);
  const response = responseOn(socket);
  socket.write(`POST / HTTP/1.1\r\nhost: x\r\ncontent-length: ${size}\r\n\r\n`);
  // Exactly so many bytes fill the stream, so none of them waits in the paused request.
  socket.write(new Uint8Array(65_536));
  await until(() => arrived === 1);
  for (let second = 0; second < 40; second++) {
    await new Promise((resolve) => setTimeout(resolve, 5));
    await clock.advance(1_000);
    if (second === 4) socket.write(new Uint8Array(size - 65_536));
  }
  released.resolve();
  assert.equal((await response).bytes.toString(), `${size}`);
  socket.destroy();
});
