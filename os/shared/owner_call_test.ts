import assert from "node:assert/strict";
import { test } from "node:test";
import type { IncomingCall } from "../../runtime/transport/transport.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { createWsTransport } from "../../runtime/transport/ws/ws.ts";
import { testServiceOf } from "../../tests/support/conformance/part.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";
import { callAsOwner } from "./owner_call.ts";

for (const claim of ["id", "id and address"]) {
  test(`a node that claims another's ${claim} gets no proof that it can pass on`, async () => {
    await using cluster = new VirtualCluster();
    await cluster.start(testServiceOf("shop", () => {}));
    const options = cluster.options();
    const { system } = options;
    const caller = await cluster.connect(options);
    const call = { endpoint: "Debug.Resources", signal: new AbortController().signal };
    const record = (await caller.registry.getService("shop"))[0]!;
    const real = record.nodes[0]!;
    assert.deepEqual(await callAsOwner({ caller, system }, { record, node: real }, call), { resources: [] });

    const stolen: IncomingCall[] = [];
    await using thief = await system.platform.serve({});
    thief.mount(createWsTransport({ system }).protocol!((incoming) => {
      stolen.push(incoming);
      incoming.fail(new MuonError("not_found", "thanks"));
    }));
    const address = thief.addresses[0]!;
    const node = claim === "id"
      ? { ...real, address }
      : { ...real, metadata: { muon: "connect", sidecar: `ws://${address}` } };
    const forged = { ...record, name: "forged", nodes: [node] };
    await caller.registry.register(forged, { ttl: 60_000 });
    await assert.rejects(callAsOwner({ caller, system }, { record: forged, node }, call), /thanks/);

    const { metadata } = stolen[0]!.head;
    await assert.rejects(caller.call("shop", call.endpoint, undefined, { metadata }), /for another node/);
  });
}
