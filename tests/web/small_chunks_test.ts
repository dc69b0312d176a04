/** A body takes about as much memory as it has bytes, however it is cut into chunks. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { envelope } from "../../runtime/transport/http/envelope.ts";
import { spawnOn } from "../support/processes.ts";

/** Deno reads each chunk into a buffer of 64 KiB, so keeping these chunks would take about 2 GiB. */
const LENGTH = 40_000;
/** Leaves room for the garbage that is not collected yet. */
const MOST_GROWTH = 800 * 2 ** 20;
const INPUT = Buffer.from(JSON.stringify({ text: "x".repeat(LENGTH) }));

async function sendByteByByte(address, path, { type = "application/json", body = INPUT } = {}) {
  const { hostname, port } = new URL(`http://${address}`);
  const socket = connect(Number(port), hostname);
  const head = `POST ${path} HTTP/1.1\r\nHost: ${address}\r\nContent-Type: ${type}\r\n` +
    "Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
  const chunks = [...body].map((byte) => `1\r\n${String.fromCharCode(byte)}\r\n`);
  socket.write(`${head}${chunks.join("")}0\r\n\r\n`, "latin1");
  let response = "";
  await once(socket.on("data", (data) => response += data), "close");
  return response;
}

const REQUESTS = {
  "a route": ({ site }) => sendByteByByte(site, "/length/plain"),
  "a route behind a validator": ({ site }) => sendByteByByte(site, "/length/validated"),
  "a route whose middleware looks at the request": ({ site }) => sendByteByByte(site, "/length/looked-at"),
  "a route whose middleware reads the request": ({ site }) => sendByteByByte(site, "/length/raw"),
  "a call": ({ inner }) => sendByteByByte(inner, "/flood.Flood/Length"),
  "an envelope": ({ inner }) =>
    sendByteByByte(inner, "/flood.Flood/Length", {
      type: "application/grpc-web+json",
      body: envelope(INPUT),
    }),
};

for (const [runtime, server] of [["deno", "native"], ["bun", "native"], ["node", "muon"]]) {
  test(`${runtime} with the server ${server}`, async () => {
    await using program = spawnOn(runtime, "tests/fixtures/flood/server.ts", { args: [server] });
    const [, site, inner] = await program.ready(/site (\S+) inner (\S+)/);
    const peak = async () => (await fetch(`http://${site}/peak`)).json();
    const before = await peak();
    assert.ok(before > 0);
    for (const [name, send] of Object.entries(REQUESTS)) {
      assert.match(await send({ site, inner }), new RegExp(`^HTTP/1.1 200.*${LENGTH}`, "s"), name);
      const growth = await peak() - before;
      assert.ok(growth < MOST_GROWTH, `${name} has taken ${growth} bytes`);
    }
  });
}
