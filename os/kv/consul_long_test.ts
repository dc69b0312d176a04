/** The conformance suites for the store `consul`. Debian has no Consul: put `consul` on the PATH. */
import { after } from "node:test";
import { emptied, harnessOf, manualWall, testStore } from "../../tests/support/stores.ts";
import { type Server, startServer, withoutServer } from "../../tools/servers/server.ts";

let server: Server | undefined;
after(() => server?.[Symbol.asyncDispose]());

testStore({
  name: "consul",
  skip: withoutServer("consul"),
  async create() {
    server ??= await startServer("consul");
    return await emptied(await harnessOf({ kv: `consul://${server.address}` }, { time: manualWall() }));
  },
});
