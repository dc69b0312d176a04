/** The store of `drawer.ts` does what every store must do. The suite needs two stores on one empty backend. */
import { setImmediate as roundTrip } from "node:timers/promises";
import { testKv } from "@muon/muon/conformance/kv";
import { VersionedKv } from "@muon/muon/os";
import { VirtualClock } from "@muon/muon/testing";
import { openDrawer } from "./drawer.ts";

testKv({
  name: "drawer",
  ttl: 1_000,
  create() {
    const clock = new VirtualClock();
    const backend = openDrawer();
    const [here, there] = [new VersionedKv(backend, clock), new VersionedKv(backend, clock)];
    return {
      here,
      there,
      // With a real server, use the system's clock, and wait here.
      async advance(ms) {
        for (let turn = 0; turn < 10; turn++) await roundTrip(); // Lets running reads end first.
        await clock.advance(ms);
      },
      async [Symbol.asyncDispose]() {
        await here[Symbol.asyncDispose]();
        await there[Symbol.asyncDispose]();
      },
    };
  },
});
