/** The gateway while two versions of a service run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { testGateway } from "../../../tests/support/gateway.ts";

/** Starts versions as `[route, fields, checks]`. Returns the distinct responses to a path. */
async function deploy(versions, meshOptions = {}) {
  const stack = new AsyncDisposableStack();
  const options = { ...inMemory({ isolated: true }), log: SILENT };
  for (const [at, [http, fields, checks = {}]] of versions.entries()) {
    @Service("shop", { version: `${at + 1}.0.0` })
    class Shop {
      @Method({ http, input: z.object(fields), output: z.any() })
      find(input) {
        return { version: at + 1, ...input };
      }
    }
    await stack.use(createService({ ...options, checks }).handle(Shop)).start();
  }
  const mesh = stack.use(await connect({ ...options, ...meshOptions }));
  const gateway = stack.use(await testGateway({ mesh }));
  const responses = async (path) => {
    const texts = new Set();
    for (let n = 0; n < 60; n++) {
      texts.add(await (await gateway.fetch(new Request(`http://api${path}`))).text());
    }
    return [...texts].sort().map((text) => JSON.parse(text));
  };
  return { responses, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

test("each version gets a request with the types of its own schema", async () => {
  await using api = await deploy([
    ["GET /shops/:id", { id: z.int(), near: z.object({ zip: z.int() }), open: z.boolean() }],
    ["GET /shops/:id", { id: z.string(), near: z.object({ zip: z.string() }) }],
  ]);
  assert.deepEqual(await api.responses("/shops/7?near.zip=01234&open=1"), [
    { version: 1, id: 7, near: { zip: 1234 }, open: true },
    { version: 2, id: "7", near: { zip: "01234" } },
  ]);
});

test("no request is read for a version that is not ready", async () => {
  await using api = await deploy([
    ["GET /shops/:id", { id: z.int() }],
    ["GET /shops/:id", { id: z.string() }, { database: () => false }],
  ]);
  assert.deepEqual(await api.responses("/shops/7"), [{ version: 1, id: 7 }]);
});

test("a changed route is served by the versions that have it", async () => {
  await using api = await deploy([["GET /old/:id", { id: z.int() }], ["GET /new/:key", { key: z.int() }]]);
  assert.deepEqual(await api.responses("/old/7"), [{ version: 1, id: 7 }]);
  assert.deepEqual(await api.responses("/new/7"), [{ version: 2, key: 7 }]);
});

test("an added field leaves the choice of the version to the mesh", async () => {
  const weights = [{ name: "old", of: ({ service }) => service.version === "1.0.0" ? 1 : 1e-7 }];
  await using api = await deploy([
    ["GET /shops/:id", { id: z.int() }],
    ["GET /shops/:id", { id: z.int(), limit: z.int().optional() }],
  ], { weights });
  assert.deepEqual(await api.responses("/shops/7?limit=3"), [{ version: 1, id: 7 }]);
});
