import assert from "node:assert/strict";
import { test } from "node:test";
import { ownSystem } from "../../../tests/support/own_adapter.ts";
import { KubernetesClient } from "./kubernetes.ts";

const REFUSALS = {
  "its status": (code) => Response.json({ message: "was: 410 once" }, { status: code }),
  "an event": (code) =>
    new Response(`${JSON.stringify({ type: "ERROR", object: { code, message: "was: 410 once" } })}\n`),
};

for (const [name, refuse] of Object.entries(REFUSALS)) {
  test(`a watch lists again only if ${name} has the code 410`, async () => {
    const codes = [410, 400];
    const fetch = async (url) =>
      await (String(url).includes("watch=true")
        ? refuse(codes.shift())
        : Response.json({ metadata: { resourceVersion: "1" }, items: [] }));
    const system = { clock: ownSystem().clock, platform: { fetchWith: () => fetch } };
    const client = await KubernetesClient.open({ address: "http://127.0.0.1:8001/shop", system });
    const watch = client.watch({ resource: "pods", query: {} }, new AbortController().signal);
    assert.deepEqual([(await watch.next()).value.gaps, (await watch.next()).value.gaps], [0, 1]);
    await assert.rejects(watch.next(), { status: "failed_precondition" });
  });
}
