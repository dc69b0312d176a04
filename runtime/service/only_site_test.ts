import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { ServiceCore } from "./service_core.ts";

test("a site that is the only listener opens after the queues exist, so that its first event is kept", async () => {
  const whenSubscribed = [];
  await using service = createService({
    ...inMemory({ isolated: true }),
    name: "shop",
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
    beforeStart({ broker }) {
      const subscribe = broker.subscribe.bind(broker);
      broker.subscribe = (...args) =>
        subscribe(...args).finally(() => whenSubscribed.push(service.publicAddress));
    },
  }).subscribe("placed", () => {}, { queue: "mail" });
  ServiceCore.serveOnlySite(service, { routesByHost: false });
  await service.start();
  assert.deepEqual(whenSubscribed, [undefined]);
  const { hosts } = ServiceCore.partsOf(service).ports;
  assert.deepEqual(hosts.flatMap(({ addresses }) => addresses), [service.publicAddress]);
});
