import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Method, Service } from "../../../mod.ts";
import { readCommandLine } from "../../process/command_line.ts";
import { testServiceOf } from "../../../tests/support/conformance/part.ts";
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

test("a call goes only to a node that knows all its fields, also within one version, or is refused", async () => {
  await using cluster = new VirtualCluster();
  const { system, ...code } = cluster.options();
  await using line = await readCommandLine([], { flags: {}, system, code });
  const received: unknown[] = [];
  for (const field of ["first", "second", "third"]) {
    @Service("till")
    class Till {
      @Method({ input: z.object({ [field]: z.int().optional() }) })
      charge(input: unknown) {
        received.push(input);
      }
    }
    await cluster.start((service) => service.handle(Till));
  }
  const call = async (input: unknown) => {
    const request = { service: "till", endpoint: "Till.Charge", input };
    return await (await streamTestCall(line, request, new AbortController().signal)).text();
  };
  const inputs = Array.from({ length: 4 }, () => [{ first: 1 }, { second: 2 }, { third: 3 }]).flat();
  for (const input of inputs) await call(input);
  assert.match(await call({ first: 1, third: 3 }), /The method has no field/);
  assert.deepEqual(received, inputs);
});
