// test: slow, on bun
import { system as machine } from "../../../mod.ts";
import { testRegistry } from "../../../testing/conformance/registry.ts";
import { registryPair } from "../../../tests/support/registry_pair.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { sleep } from "../../system/clock.ts";
import { SILENT } from "../../system/log.ts";
import { connectNats } from "../../engine/nats.ts";
import { createNatsRegistry } from "./nats.ts";

const { clock } = await machine();
const { skip, address } = await serverOrSkip("nats");

testRegistry({
  name: "nats",
  skip,
  ttl: 600,
  async create() {
    // Each has its own clock, and so its own connection.
    const open = async () =>
      createNatsRegistry({
        nats: await connectNats({ address, clock: { ...clock }, log: SILENT }),
        clock,
      });
    const opened = [await open(), await open()];
    return { ...registryPair(() => opened.shift()!), advance: (ms) => sleep(clock, ms) };
  },
});
