/** What pages, contracts and OpenAPI make of a workflow's view. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { contract, Service } from "../../mod.ts";
import { Workflow, workflows } from "../../os/mod.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";
import { commandDoor, publicDoor } from "../support/entry_points.ts";

const TRIP = {
  view: z.object({ due: z.date() }),
  signals: { move: z.date() },
  http: {
    start: "PUT /trips/:id",
    status: "GET /trips/:id",
    watch: "GET /trips/:id/events",
    ask: "POST /trips/:id/:signal",
  },
};

@Service("trips")
class Trips {
  @Workflow({ ...TRIP, perAccount: false })
  async trip(_, flow) {
    flow.show({ due: (await flow.wait("move", "move")).data, undeclared: true });
  }
}

const startSite = () =>
  publicDoor([Trips], { web: defineWeb({ app: new Hono(), handlers: [typedCalls, openApiDocument] }) });
const due = new Date(2e12);

test("the typed client of a page gets the dates of a view, also through a gateway", async () => {
  await using site = await startSite();
  await using api = await commandDoor("api");
  for (const [id, { address }] of Object.entries({ site, api })) {
    const page = createClient("trips", { url: `http://${address}`, routes: true });
    await page.tripStart({ id });
    assert.deepEqual(await page.tripAsk({ id, signal: "move", data: due }), { due }, id);
    assert.deepEqual((await Array.fromAsync(page.tripWatch({ id }))).at(-1).view, { due }, id);
    assert.deepEqual((await page.tripStatus({ id })).view, { due }, id);
  }
});

test("the client of a contract gets the dates of a view", async () => {
  await using site = await startSite();
  const run = workflows(site.service, contract("trips", {}, { workflows: { trip: TRIP } })).trip("1");
  await run.start();
  assert.deepEqual(await run.ask("move", due), { due });
  assert.deepEqual((await Array.fromAsync(run.watch())).at(-1).view, { due });
  assert.deepEqual((await run.status()).view, { due });
});

test("OpenAPI describes the view, and the route of an ask", async () => {
  await using site = await startSite();
  const { paths } = JSON.parse((await site.send("GET /openapi.json")).text);
  const [ask, status] = [paths["/trips/{id}/{signal}"].post, paths["/trips/{id}"].get];
  const schemaOf = ({ content }) => content["application/json"].schema;
  const date = { type: "string", format: "date-time" };
  const view = { type: "object", properties: { due: date }, required: ["due"] };
  assert.deepEqual(ask.parameters.map(({ name }) => name), ["id", "signal", "Idempotency-Key"]);
  assert.deepEqual([schemaOf(ask.requestBody), schemaOf(ask.responses[200])], [date, view]);
  assert.ok(204 in ask.responses, "An ask may return no view");
  assert.deepEqual(schemaOf(status.responses[200]).properties.view, view);
});
