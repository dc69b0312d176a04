import assert from "node:assert/strict";
import { test } from "node:test";
import { readCommandLine } from "../../process/command_line.ts";
import { testServiceOf } from "../../../testing/conformance/part.ts";
import { VirtualCluster } from "../../../tests/support/worlds/virtual_cluster.ts";
import { streamTestCall } from "./call.ts";

test("calls from the page carry the token of muon web, but never the owner's proof", async () => {
  await using cluster = new VirtualCluster();
  const { system, ...code } = cluster.options({ env: { MUON_AUTH_TOKEN: "s3cret" } });
  await using line = await readCommandLine([], { flags: {}, system, code });
  const sent: unknown[] = [];
  for (const service of ["shop", "muon.kv"]) {
    const { registry } = await cluster.start(testServiceOf(service, (_, { metadata }) => {
      sent.push([...metadata].filter(([key]) => key !== "traceparent"));
    }));
    const endpoint = (await registry.getService(service))[0]!.endpoints[0]!.name;
    await (await streamTestCall(line, { service, endpoint }, new AbortController().signal)).text();
  }
  assert.deepEqual(sent, [[["authorization", "Bearer s3cret"]], []]);
});
