/** A propagator of OpenTelemetry gives headers to a handler. It is a file of its own, as that is registered for the process. */
// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { propagation, trace } from "@opentelemetry/api";
import { TracerProvider } from "@opentelemetry/sdk-trace";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import "../../tests/support/fakes/context_manager.ts";
import { cached } from "../mod.ts";

trace.setGlobalTracerProvider(new TracerProvider());
// As the propagator of Jaeger, it finds baggage by the prefix of headers.
propagation.setGlobalPropagator({
  fields: () => [],
  inject() {},
  extract(context, carrier, getter) {
    const keys = getter.keys(carrier).filter((key) => key.startsWith("uberctx-"));
    const entries = keys.map((key) => [key.slice("uberctx-".length), { value: getter.get(carrier, key) }]);
    return propagation.setBaggage(context, propagation.createBaggage(Object.fromEntries(entries)));
  },
});

test("for cached, the headers that a propagator has read count, and no others", async () => {
  let runs = 0;
  @Service("shop")
  class Shop {
    @Method({ interceptors: [cached({ ttl: 600_000 })] })
    tenant() {
      return `${propagation.getActiveBaggage().getEntry("tenant")?.value} ${++runs}`;
    }
  }
  await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(Shop);
  await service.start();
  const responses = [];
  for (const [visitor, tenant] of [undefined, "a", "b", "a", undefined].entries()) {
    const metadata = { cookie: `${visitor}`, ...tenant && { "uberctx-tenant": tenant } };
    responses.push(await service.client<Shop>("shop").tenant(undefined, { metadata }));
  }
  assert.deepEqual(responses, ["undefined 1", "a 2", "b 3", "a 2", "undefined 1"]);
});
