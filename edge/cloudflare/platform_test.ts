/** The life and the context of a request on workerd, and what the start says cannot work there. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";

const workers = await startWorkers([
  {
    name: "front",
    main: "tests/fixtures/cloudflare/front.ts",
    env: { API: { type: "worker", worker: "chat", props: { tenant: "acme" } } },
  },
  {
    name: "chat",
    main: "tests/fixtures/cloudflare/platform.ts",
    env: { DB: { type: "d1", id: "DB" } },
    ...OBJECTS,
    ...queues("events"),
  },
]);
after(() => workers[Symbol.asyncDispose]());

test("Hono gets the platform's context, whose waitUntil also works alone", async () => {
  const response = await fetch(`${workers.url}/context`);
  assert.deepEqual(await response.json(), { props: { tenant: "acme" }, hasExports: true });
  await workers.printed(/work has ended/);
});

test("the finally of a stream runs after its client has left", async () => {
  const tab = new AbortController();
  const { body } = await fetch(`${workers.url}/words`, {
    signal: tab.signal,
    headers: { "accept-encoding": "identity" },
  });
  await body.getReader().read();
  tab.abort();
  await workers.printed(/finally has run/);
});

test("an outbox on D1 refuses its writes", async () => {
  assert.match(await (await fetch(`${workers.url}/outbox`)).text(), /outbox cannot work on D1.*publish/);
});

test("everyNode is refused before the first request, and so is a request without the context", async () => {
  assert.match(await (await fetch(`${workers.url}/every-node`)).text(), /^TypeError.*"news".*queue/);
  assert.match(await (await fetch(`${workers.url}/no-context`)).text(), /^TypeError.*third argument/);
});
