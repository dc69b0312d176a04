// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import process from "node:process";
import { test } from "node:test";
import { system } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { responseOn } from "../../tests/support/raw_http.ts";
import { ifApplicable, notApplicable } from "../../testing/conformance/not_applicable.ts";
import { LINGER } from "../web/bounds.ts";
import { serveNet } from "./net_host.ts";

const LARGE = 12_000_000;

/** Sends the head of an upload to a host that responds without reading the body. */
function upload(host, status: number, connection: string, size = LARGE) {
  const requests: Request[] = [];
  host.mount({
    name: "refusing",
    matches: () => true,
    fetch(request: Request) {
      requests.push(request);
      return new Response("no", { status });
    },
  });
  const port = Number(host.addresses[0].split(":")[1]);
  const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true }).on("error", () => {});
  socket.write(`POST / HTTP/1.1\r\nhost: x\r\nconnection: ${connection}\r\ncontent-length: ${size}\r\n\r\n`);
  return {
    socket,
    requests,
    send: (bytes: number) => new Promise((resolve) => socket.write(new Uint8Array(bytes), resolve)),
    [Symbol.dispose]: () => void socket.destroy(),
  };
}

test("at the runtime's host, a client gets its refusal whether it sends its body or waits", async () => {
  for (const bytes of [LARGE, 1]) {
    await using host = await (await system()).platform.serve({});
    using client = upload(host, 401, "close");
    const response = responseOn(client.socket);
    assert.ifError(await client.send(bytes));
    assert.equal((await response).status, 401);
  }
});

test("after a refused body, the connection serves on, and the body is not kept in memory", async () => {
  const clock = new VirtualClock();
  await using host = await serveNet({}, { clock });
  using client = upload(host, 401, "keep-alive");
  await responseOn(client.socket);
  assert.ifError(await client.send(LARGE));
  for (let round = 0; round < 2; round++) {
    client.socket.write("GET / HTTP/1.1\r\nhost: x\r\n\r\n");
    assert.equal((await responseOn(client.socket)).status, 401);
    await clock.advance(LINGER);
  }
  await assert.rejects(client.requests[0].bytes(), /not read before its response/);
});

test("a 408 ends the connection, and a client that sends on is cut off", async () => {
  const clock = new VirtualClock();
  await using host = await serveNet({}, { clock });
  using client = upload(host, 408, "keep-alive");
  const [response] = await Promise.all([responseOn(client.socket), once(client.socket, "end")]);
  assert.equal(response.headers.get("connection"), "close");
  assert.ifError(await client.send(LARGE / 2));
  await clock.advance(LINGER);
  await until(async () => Boolean(await client.send(1)));
});

test("a body that is read after its response arrives whole", async () => {
  await using host = await serveNet({}, { clock: new VirtualClock() });
  using client = upload(host, 202, "keep-alive");
  await responseOn(client.socket);
  const body = client.requests[0].bytes();
  assert.ifError(await client.send(LARGE));
  assert.equal((await body).length, LARGE);
});

test("the read of a body fails if its client leaves after the response, with either parser", async () => {
  for (const size of [LARGE, 10]) {
    await using host = await serveNet({}, { clock: new VirtualClock() });
    using client = upload(host, 202, "keep-alive", size);
    await responseOn(client.socket);
    const body = client.requests[0].bytes();
    client.socket.destroy();
    await assert.rejects(body, { code: "ECONNRESET" });
  }
});

test(
  "on Deno, the memory does not grow with a refused body",
  ifApplicable(async () => {
    if (!("Deno" in globalThis)) notApplicable("the other runtimes collect the chunks in time");
    const chunk = new Uint8Array(1_000_000);
    for (const take of [() => {}, (request) => request.body, (request) => request.body.cancel()]) {
      await using host = await serveNet({}, { clock: new VirtualClock() });
      using client = upload(host, 401, "keep-alive", 200 * chunk.length);
      await responseOn(client.socket);
      void take(client.requests[0]);
      const before = process.memoryUsage().external;
      for (let sent = 1; sent < 200; sent++) {
        await new Promise((resolve) => client.socket.write(chunk, resolve));
        assert.ok(process.memoryUsage().external - before < 30 * chunk.length, `after ${sent} MB`);
      }
    }
  }),
);
