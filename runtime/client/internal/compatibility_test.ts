import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { EndpointDefinition, ServiceDefinition } from "../../base/model/definition.ts";
import { describeEndpoint } from "../../base/schema/description.ts";
import type { Candidate, Filter } from "../../base/model/selection.ts";
import { SILENT } from "../../base/log/log.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { recordOf } from "../../server/records.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { Compatibility } from "./compatibility.ts";

function definition(version: string, output: z.ZodType, kind?: "server"): ServiceDefinition {
  const endpoint: EndpointDefinition = { name: "Shop.Find", member: "find", idempotent: true, output, kind };
  return {
    name: "shop",
    version,
    handler: "Shop",
    metadata: {},
    forward: [],
    endpoints: [endpoint],
    subscriptions: [],
  };
}

function candidate(service: ServiceRecord): Candidate {
  return { node: service.nodes[0]!, service, inflight: 0, latency: 0, ejectedUntil: 0 };
}

function nodeOf(of: ServiceDefinition): Candidate {
  return candidate(recordOf(of, { id: of.version, address: `${of.version}:1`, metadata: {} }));
}

const name = z.object({ name: z.string() });
const own = definition("1.0.0", name);
const newer = definition("1.1.0", name.extend({ price: z.number() }));
const broken = definition("2.0.0", z.object({ title: z.string() }));

/** A caller with its own definition; nodes are asked as `down` says. */
function caller() {
  const clock = new VirtualClock();
  const nodes = new Map([own, newer, broken].map((one) => [nodeOf(one), one]));
  const state = { down: false, asked: [] as string[] };
  const describe = (filter: Filter) => {
    const call = { service: "shop", endpoint: "", filters: [], tried: [] };
    const [, asked] = [...nodes].find(([node]) => filter.keep(node, call))!;
    state.asked.push(asked.version);
    return state.down
      ? Promise.reject(new Error("it is down"))
      : Promise.resolve({ endpoints: asked.endpoints.map(describeEndpoint) });
  };
  const compatibility = new Compatibility({ definition: own, describe, log: SILENT, clock });
  return { clock, state, endpoint: compatibility.endpoint("Shop.Find")! };
}

test("a version that cannot be checked is used only if no compatible one is known, and is checked again later", async () => {
  const { clock, state, endpoint } = caller();
  const nodes = [nodeOf(newer), nodeOf(broken)];
  state.down = true;
  await endpoint.check(nodes);
  assert.equal(endpoint.check(nodes), undefined, "a call does not wait twice");
  assert.deepEqual(nodes.map(({ service }) => endpoint.fits!(service)), [undefined, undefined]);
  assert.deepEqual(state.asked, ["1.1.0", "2.0.0"]);

  state.down = false;
  await clock.advance(10_000);
  await endpoint.check(nodes);
  assert.equal(endpoint.check(nodes), undefined);
  assert.deepEqual(nodes.map(({ service }) => endpoint.fits!(service)), [true, false]);
  assert.equal(state.asked.length, 4);
});

test("a call does not wait for the check while there is a compatible node, unless its filters exclude that node", () => {
  const { endpoint } = caller();
  const nodes = [nodeOf(own), nodeOf(broken)];
  assert.equal(endpoint.check(nodes), undefined);
  assert.deepEqual(nodes.map(({ service }) => endpoint.fits!(service)), [true, undefined]);
  const second: Filter = { name: "2", keep: ({ service }) => service.version === "2.0.0" };
  assert.notEqual(endpoint.check(nodes, [second]), undefined);
});

test("if every version is compatible, a pick checks nothing", async () => {
  const { endpoint } = caller();
  const nodes = [nodeOf(own), nodeOf(newer)];
  await endpoint.check(nodes);
  await new Promise((resolve) => setImmediate(resolve));
  endpoint.check(nodes);
  assert.equal(endpoint.fits, undefined);
});

test("a version without schemas, such as a Go Micro service, counts as compatible", () => {
  const { endpoint, state } = caller();
  const { service } = nodeOf(own);
  const endpoints = [{ name: "Shop.Find", request: null, response: null, metadata: {} }];
  for (const record of [{ ...service, endpoints }, { ...service, endpoints: [] }]) {
    assert.equal(endpoint.check([candidate(record)]), undefined);
    assert.equal(endpoint.fits, undefined);
  }
  assert.deepEqual(state.asked, []);
});

test("a version that now responds with a stream is checked, though its schemas are the same", () => {
  const { endpoint } = caller();
  const { service } = nodeOf(definition("1.0.0", name, "server"));
  assert.ok(endpoint.check([candidate(service)]) !== undefined);
});
