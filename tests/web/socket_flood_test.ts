/** A method's WebSocket on every server, with many small messages. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { WebSocket } from "ws";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { startWorkers } from "../support/miniflare.ts";
import { spawnOn } from "../support/processes.ts";

const SERVERS = [
  "node muon",
  "node gateway",
  "bun muon",
  "bun native",
  "deno muon",
  "deno native",
  "deno edge",
];
const NUMBERS = Array.from({ length: 50_000 }, (_, n) => n);
const programs = new AsyncDisposableStack();
const addresses = {};
const quiet = {};

before(async () => {
  for (const name of SERVERS) {
    const [runtime, server] = name.split(" ");
    const program = programs.use(spawnOn(runtime, "tests/fixtures/flood/server.ts", { args: [server] }));
    addresses[name] = (await program.ready(/site (\S+) inner/))[1];
    // The wait for the first ping passes during the other tests.
    const state = quiet[name] = { socket: await open(name, "/echo"), pings: 0 };
    state.socket.on("ping", () => state.pings++);
  }
  const workers = programs.use(
    await startWorkers([{ name: "flood", main: "tests/fixtures/flood/worker.ts" }]),
  );
  addresses.workerd = new URL(workers.url).host;
});
after(async () => {
  for (const { socket } of Object.values(quiet)) socket.terminate();
  await programs.disposeAsync();
});

async function open(name, path) {
  const socket = new WebSocket(`ws://${addresses[name]}${path}`);
  await once(socket, "open");
  return socket;
}

async function talk(socket, inputs) {
  const outputs = [];
  socket.on("message", (data) => outputs.push(JSON.parse(data)));
  for (const input of [...inputs, ""]) socket.send(String(input));
  const [code] = await once(socket, "close", { signal: AbortSignal.timeout(realLimit(60_000)) });
  assert.equal(code, 1000, `after ${outputs.length} messages: ${JSON.stringify(outputs.at(-1))}`);
  return outputs.join();
}

for (const name of [...SERVERS, "workerd"]) {
  test(`${name}: many small messages arrive whole and in order, in both directions`, async () => {
    assert.equal(await talk(await open(name, "/late-sum"), NUMBERS), "1249975000");
    assert.ok(await talk(await open(name, "/echo"), NUMBERS) === NUMBERS.join());
    assert.ok(await talk(await open(name, "/count"), [NUMBERS.length]) === NUMBERS.join());
  });

  test(`${name}: a handler that never waits leaves time for others, and ends when its client leaves`, async () => {
    const signal = AbortSignal.timeout(realLimit(60_000));
    const producers = async () => (await fetch(`http://${addresses[name]}/producers`, { signal })).json();
    const socket = await open(name, "/count");
    socket.send(String(Number.MAX_SAFE_INTEGER));
    await once(socket, "message", { signal });
    assert.equal(await producers(), 1);
    socket.close();
    await until(async () => await producers() === 0);
  });
}

for (const name of SERVERS) {
  test(`${name}: a quiet socket gets pings, and stays open`, async () => {
    await until(() => quiet[name].pings > 0);
    assert.equal(await talk(quiet[name].socket, [7]), "7");
  });
}
