/** The registry of `shelf.ts` does what every registry must do. */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { connect, SILENT } from "@muon/muon";
import { testRegistry } from "@muon/muon/conformance/registry";
import shelf from "./shelf.ts";
import { createStore } from "./store.ts";

testRegistry({
  name: "shelf",
  ttl: 3_000,
  async create() {
    // The time of the store passes only in `advance`, so that nothing expires because the machine is busy.
    let time = 0;
    const store = createStore({ now: () => time });
    await once(store.listen(0, "127.0.0.1"), "listening");
    const address = `127.0.0.1:${(store.address() as AddressInfo).port}`;
    const open = () => connect({ registry: shelf({ address, shelf_poll: 20 }), log: SILENT });
    const [here, there] = [await open(), await open()];
    return {
      here: here.registry,
      there: there.registry,
      advance(ms) {
        time += ms;
        return new Promise((resolve) => setTimeout(resolve, 20));
      },
      async [Symbol.asyncDispose]() {
        await here[Symbol.asyncDispose]();
        await there[Symbol.asyncDispose]();
        store.closeAllConnections();
        store.close();
      },
    };
  },
});
