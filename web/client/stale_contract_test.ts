import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { contract } from "../../decorators/contract.ts";
import { createService, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { defineWeb, typedCalls } from "../site/mod.ts";
import { createClient } from "./mod.ts";

const usersWith = (output) =>
  contract("users", {
    get: { output, http: "GET /user" },
    watch: { output, kind: "server", http: "GET /users" },
  });

test("a page whose contract has a field that the service has renamed gets an error", async () => {
  const user = { isBlocked: true };
  const Current = usersWith(z.object({ isBlocked: z.boolean() }));
  await using mesh = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Current, {
    get: () => user,
    async *watch() {
      yield user;
    },
  });
  await mesh.start();
  await using gateway = await testGateway({ mesh, web: defineWeb({ handlers: [typedCalls] }) });
  const options = { url: "http://localhost", fetch: (request) => gateway.fetch(request) };
  assert.deepEqual(await createClient(Current, options).get(), user);
  const stale = createClient(usersWith(z.object({ blocked: z.boolean().default(false) })), options);
  const refusal = { status: "internal", detail: /^output\.blocked is missing/ };
  await assert.rejects(async () => await stale.get(), refusal);
  await assert.rejects(Array.fromAsync(stale.watch()), refusal);
});
