/** The conformance suites on NATS over WebSocket. */
import { system } from "../../../mod.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { testBroker, testBrokerOutages } from "../../../testing/conformance/broker.ts";
import { testRegistry } from "../../../testing/conformance/registry.ts";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { emptied, harnessOf, manualWall, testStore } from "../../../tests/support/stores.ts";
import { createNatsRegistry } from "../registry/nats.ts";
import { jetStreamHarness } from "../test_support/jetstream_brokers.ts";
import transport from "../transport/nats.ts";
import { connectNats } from "./nats.ts";

const { clock, platform } = await system();
const { skip, url: address } = await serverOrSkip("nats-websocket");
const name = "nats over WebSocket";

const jetStream = { name, skip, bounded: false, create: (settings) => jetStreamHarness(address, settings) };
testBroker(jetStream);
testBrokerOutages(jetStream);
testTransport({ name, skip, create: () => transport({ address }) });
testRegistry({
  name,
  skip,
  ttl: 600,
  async create() {
    const open = async () =>
      createNatsRegistry({
        nats: await connectNats({ address, clock: { ...clock }, platform, log: SILENT }),
        clock,
      });
    const opened = [await open(), await open()];
    return { ...registryPair(() => opened.shift()), advance: (ms) => sleep(clock, ms) };
  },
});
testStore({
  name,
  skip,
  ttl: 1,
  create: async () => await emptied(await harnessOf({ kv: `nats:${address}` }, { time: manualWall() })),
});
