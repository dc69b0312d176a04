/** The option `serverSentEvents` at each door. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import * as z from "zod";
import { edge } from "../../edge/mod.ts";
import { contract, createService, Method, Service, SILENT } from "../../mod.ts";
import { describeEndpoint } from "../../runtime/base/schema/description.ts";
import { routeOptions } from "../../web/rest/rest_server.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { createClient } from "../../web/client/mod.ts";
import { metadataOf } from "../../web/gateway/unlisted_methods.ts";
import { Answers, web } from "../fixtures/answers.ts";
import { commandDoor, publicDoor, siteDoors } from "../support/entry_points.ts";

const ITEMS = [
  { type: "text-start", id: "t" },
  { type: "text-delta", id: "t", delta: "Hi" },
  { type: "text-end", id: "t" },
];
const eventsOf = (items) => `:\n\n${items.map((item) => `data: ${JSON.stringify(item)}\n\n`).join("")}`;
const ask = ({ address }, input, headers = {}, path = "/api/chat") =>
  fetch(`http://${address}${path}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(input),
  });

async function assertEvents(door) {
  for (const accept of ["*/*", "application/json", "application/x-ndjson", "text/event-stream"]) {
    const response = await ask(door, {}, { accept });
    assert.equal(response.headers.get("content-type"), "text/event-stream");
    assert.equal(await response.text(), `${eventsOf(ITEMS)}event: end\nid: end\ndata: [DONE]\n\n`);
  }
  for (const [id, reason] of [["quota", "no tokens are left"], ["bug", "internal error"]]) {
    const [items, data] = (await (await ask(door, { id })).text()).split("event: error\nid: end\ndata: ");
    assert.equal(items, eventsOf(ITEMS.slice(0, 2)));
    const { type, errorText, detail } = JSON.parse(data);
    assert.deepEqual([type, errorText], ["error", detail]);
    assert.ok(errorText.startsWith(reason), errorText);
    // OpenAI's clients look for the key `error`, and some only at the start of the data.
    const error = { message: detail, code: JSON.parse(data).status };
    assert.ok(data.startsWith(`{"error":${JSON.stringify(error)},`), data);
  }
  const refused = await ask(door, { id: 7 });
  assert.deepEqual([refused.status, (await refused.json()).status], [400, "invalid_argument"]);
}

test("the route sends events whatever Accept says, and the typed client still reads it", async () => {
  await using site = await siteDoors([Answers], web);
  await site.each(async (door) => {
    await assertEvents(door);
    const answers = createClient("answers", { url: `http://${door.address}`, routes: true });
    assert.deepEqual(await Array.fromAsync(answers.chat({})), ITEMS);
    await assert.rejects(Array.fromAsync(answers.chat({ id: "quota" })), {
      status: "resource_exhausted",
      detail: "no tokens are left",
    });
  });
});

test("so does a public port without web, but a program at a sidecar gets JSON lines", async () => {
  await using door = await publicDoor([Answers]);
  await assertEvents(door);
  await using sidecar = await commandDoor("sidecar");
  const lines = await (await ask(sidecar, {}, {}, "/answers/chat")).text();
  assert.deepEqual(lines.trim().split("\n").map((line) => JSON.parse(line)), ITEMS);
});

test("an answer that its handler ends because the node stops fails, and has no [DONE]", async () => {
  @Service("cut")
  class Cut {
    @Method({ output: z.string(), http: "POST /api/chat", serverSentEvents: true })
    async *chat(_, { stopping }) {
      yield "Half";
      if (!stopping.aborted) await once(stopping, "abort");
    }
  }
  await using service = createService({ ...inMemory(), web, publicAddress: "127.0.0.1:0", log: SILENT });
  await service.handle(Cut).start();
  const response = await ask({ address: service.publicAddress });
  const [text] = await Promise.all([response.text(), service.stop()]);
  assert.match(text, /data: "Half"\n\nevent: error\nid: end\ndata: \{"error":\{[^}]*"unavailable"\}.*\n\n$/);
});

test("an answer that a stop cuts off names the stop as the cause", async () => {
  @Service("cut")
  class Cut {
    @Method({ output: z.string(), http: "POST /api/chat", serverSentEvents: true })
    async *chat(_, { signal }) {
      yield "Half";
      await once(signal, "abort");
    }
  }
  await using service = createService({
    ...inMemory(),
    web,
    publicAddress: "127.0.0.1:0",
    log: SILENT,
    stopTimeout: 50,
  });
  await service.handle(Cut).start();
  const response = await ask({ address: service.publicAddress });
  const [text] = await Promise.all([response.text(), service.stop().catch(() => {})]);
  assert.match(text, /"message":"this node stops/);
});

test("heartbeats begin before the method has returned its stream", async () => {
  const model = Promise.withResolvers();
  const asked = Promise.withResolvers();
  @Service("slow")
  class Slow {
    @Method({ output: z.string(), kind: "server", http: "GET /slow", serverSentEvents: true })
    async answer() {
      asked.resolve();
      await model.promise;
      return (async function* () {
        yield "Hi";
      })();
    }
  }
  const clock = new VirtualClock();
  const site = edge(Slow, { log: SILENT, web, system: createVirtualSystem({ clock }) });
  const response = site.fetch(new Request("http://localhost/slow"));
  await asked.promise;
  await clock.advance(60_000);
  model.resolve();
  assert.match(await (await response).text(), /^(?::\n\n){4,}data: "Hi"\n\nevent: end\n/);
});

test("the OpenAPI document has only events for the route, and the header that resumes a stream", async () => {
  await using site = await siteDoors([Answers], web, { native: false });
  await site.each(async (door) => {
    const { paths } = JSON.parse((await door.send("GET /openapi.json")).text);
    const [chat, all] = [paths["/api/chat"].post, paths["/all"].post];
    assert.deepEqual(Object.keys(chat.responses[200].content), ["text/event-stream"]);
    assert.deepEqual(Object.keys(all.responses[200].content), ["application/x-ndjson", "text/event-stream"]);
    assert.deepEqual(all.parameters.map((one) => `${one.in} ${one.name}`), ["header Last-Event-ID"]);
    assert.deepEqual(chat.parameters ?? [], []);
  });
});

test("a gateway learns the options from a description if its registry lists no methods", () => {
  const options = { serverSentEvents: true, resumeBy: "id" };
  const [endpoint] = contract("feed", { watch: { output: z.any(), kind: "server", ...options } }).endpoints;
  const { serverSentEvents, resumeBy } = routeOptions(metadataOf(describeEndpoint(endpoint)));
  assert.deepEqual({ serverSentEvents, resumeBy }, options);
});
