import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { ServiceDescriptionCache } from "./descriptions.ts";

const field = (name, type) => ({ name, type, values: null });
const request = {
  name: "Request",
  type: "Request",
  values: [field("ids", "[]int64"), field("isNew", "bool")],
};
const records = [{
  name: "shop",
  version: "1",
  metadata: {},
  endpoints: [{ name: "Shop.Get", request, response: field("Response", "float64"), metadata: {} }],
  nodes: [{ id: "shop-1", address: "127.0.0.1:1", metadata: {} }],
}];

/** Returns descriptions whose node fails with a status until `node.status` is cleared. */
function withNode(status) {
  const node = { status, calls: 0 };
  const described = { endpoints: [{ name: "Shop.Get", input: { enum: ["tea"] }, output: null }] };
  const call = () => {
    node.calls++;
    return node.status ? Promise.reject(new MuonError(node.status, "no")) : Promise.resolve(described);
  };
  const descriptions = new ServiceDescriptionCache({ mesh: () => Promise.resolve({ call }) });
  const signature = async () => {
    descriptions.look(records);
    const [{ methods: [{ takes, returns }] }] = await descriptions.of("shop");
    return `${takes} → ${returns}`;
  };
  return { node, signature };
}

test("a record's types are written as in TypeScript, and a node without Describe is not asked again", async () => {
  const { node, signature } = withNode("unimplemented");
  assert.equal(await signature(), "{ ids?: integer[], isNew?: boolean } → number");
  const { calls } = node;
  await signature();
  assert.equal(node.calls, calls);
});

test("a node that did not respond is asked again", async () => {
  for (const status of ["unavailable", "deadline_exceeded"]) {
    const { node, signature } = withNode(status);
    await signature();
    node.status = undefined;
    await until(async () => await signature() === '"tea" → any');
  }
});

test("a version is asked again when the node that has responded for it leaves", async () => {
  let nodes;
  const call = () =>
    Promise.resolve({ endpoints: [{ name: "Shop.Get", input: { const: nodes[0].id }, output: null }] });
  const descriptions = new ServiceDescriptionCache({ mesh: () => Promise.resolve({ call }) });
  const [old, next] = ["old:1", "new:1"].map((address) => ({ id: address, address, metadata: {} }));
  for (nodes of [[old, next], [next]]) {
    descriptions.look([{ ...records[0], nodes }]);
    await new Promise((resolve) => setTimeout(resolve));
    assert.equal((await descriptions.of("shop"))[0].methods[0].input.const, nodes[0].id);
  }
});
