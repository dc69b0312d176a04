/** What the readers of an endless stream see at each door when a service or a gateway stops. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import * as z from "zod";
import { type Context, Method, Service, SILENT } from "../../mod.ts";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { commandDoor, publicDoor } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const aborted = (signal) =>
  signal.aborted || new Promise((resolve) => signal.addEventListener("abort", resolve));

@Service("prices")
class Prices {
  @Method({ output: z.number(), http: "GET /prices", endless: true })
  async *watch(_, { signal }: Context) {
    yield 1;
    await aborted(signal);
  }

  @Method({ output: z.number(), http: "GET /report" })
  async *report(_, { signal }: Context) {
    yield 1;
    await aborted(signal);
  }

  @Method({ output: z.number(), http: "GET /relay" })
  async *relay(_, ctx: Context) {
    yield* ctx.client("prices").chat((async function* () {
      yield 1;
      await aborted(ctx.signal);
    })());
  }

  @Method({ input: z.number(), output: z.number(), kind: "bidi", http: "POST /chat", endless: true })
  async *chat(numbers) {
    yield* numbers;
  }
}

/** A stop that waited for a stream would fail the test by its length. */
const PATIENT = { stopTimeout: realLimit(600_000) };
const EVENTS = { headers: { accept: "text/event-stream" } };
const RECONNECTS = /event: error\nretry: \d+\ndata: .*\n\n$/;

/** Opens a stream with each kind of reader. Returns a function that checks how the streams have ended. */
async function readAt({ address }) {
  const url = `http://${address}/prices`;
  const [events, lines] = [await fetch(url, EVENTS), await fetch(url)];
  const socket = new WebSocket(`ws://${address}/chat`);
  const messages = [];
  socket.onmessage = ({ data }) => messages.push(JSON.parse(data));
  await once(socket, "open");
  socket.send("7");
  await once(socket, "message");
  const ends = Promise.all([events.text(), lines.text(), once(socket, "close")]);
  return async () => {
    const [eventText, lineText, closed] = await ends;
    assert.match(eventText, RECONNECTS);
    assert.doesNotMatch(eventText, /^id:/m);
    const { status, id } = JSON.parse(lineText.trim().split("\n").at(-1)).error;
    assert.deepEqual([status, id], ["unavailable", "muon.endless"]);
    assert.equal(closed[0].code, 1012);
    assert.deepEqual(messages.map((one) => one.error?.id ?? one), [7, "muon.endless"]);
  };
}

test("a service's stop tells the readers at its public port to connect again", async () => {
  await using own = await publicDoor([Prices], PATIENT);
  const check = await readAt(own);
  await own.service.stop();
  await check();
});

test("a service's stop tells the readers at a gateway, which asks an EventSource to come back while no node runs", async () => {
  await using own = await publicDoor([Prices], PATIENT);
  await using api = await commandDoor("api");
  const check = await readAt(api);
  const direct = await fetch(
    `http://${own.service.address}/prices.Prices/Watch?encoding=json&message=`,
    EVENTS,
  );
  await own.service.stop();
  await check();
  assert.match(await direct.text(), RECONNECTS);
  assert.match(await (await fetch(`http://${api.address}/prices`, EVENTS)).text(), RECONNECTS);
  assert.equal((await fetch(`http://${api.address}/report`)).status, 503);
});

test("a method that passes an endless stream on does not become endless", async () => {
  await using own = await publicDoor([Prices], PATIENT);
  const response = await fetch(`http://${own.address}/relay`, EVENTS);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  while (!text.includes("data: 1")) text += (await reader.read()).value;
  await own.service.stop();
  for (let piece; !(piece = await reader.read()).done;) text += piece.value;
  assert.match(text, /event: error\n.*depends on is unavailable/s);
  assert.doesNotMatch(text, /muon\.endless/);
});

test("the stop of muon api tells its readers to connect again", async () => {
  await using _own = await publicDoor([Prices], PATIENT);
  const api = await commandDoor("api");
  const check = await readAt(api);
  await api[Symbol.asyncDispose]();
  await check();
});

test("a gateway that stops ends a new endless stream at once, and names the other streams", async () => {
  await using own = await publicDoor([Prices], PATIENT);
  const warnings = [];
  const log = { ...SILENT, warn: (message, fields) => warnings.push([message, fields.methods]) };
  await using gateway = await testGateway({ mesh: own.service, log });
  const open = (path) => gateway.fetch(new Request(`http://localhost${path}`, EVENTS));
  const report = await open("/report");
  const deadline = new AbortController();
  const drained = gateway.drain(deadline.signal);
  assert.match(await (await open("/prices")).text(), RECONNECTS);
  deadline.abort();
  await drained;
  assert.match(await report.text(), /this node stops/);
  assert.match(warnings[0][0], /open streams delay the stop.*endless: true/);
  assert.equal(warnings[0][1], "prices Prices.Report");
});
