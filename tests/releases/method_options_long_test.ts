/** A client that has only types learns the options of methods from released nodes, and released clients call as before. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../mod.ts";
import { lastRelease } from "../support/releases.ts";

const OPTIONS = { registry: "memory", broker: "memory" };

/** Calls a method with a name of its own by its member, and another method by its derived name. */
async function callsOf(scheme, { server, client }) {
  @server.Service("shop")
  class Shop {
    @server.Method({ name: "Renamed" })
    own() {
      return "own";
    }

    @server.Method()
    plain() {
      return "plain";
    }
  }
  await using service = server.createService({ ...OPTIONS, address: "127.0.0.1:0", log: server.SILENT });
  await service.handle(Shop).start();
  await using mesh = await client.connect({ ...OPTIONS, log: client.SILENT });
  const shop = mesh.client("shop", { address: `${scheme}://${service.address}` });
  return [await shop.own().catch((error) => error.status), await shop.plain()];
}

const { commit, folder, skip } = lastRelease();

for (const scheme of ["ws", "http"]) {
  test(`calls by address to and from ${commit} over ${scheme}`, { skip }, async () => {
    const released = await import(pathToFileURL(join(folder, "mod.ts")).href);
    assert.deepEqual(await callsOf(scheme, { server: released, client: current }), ["own", "plain"]);
    assert.equal((await callsOf(scheme, { server: current, client: released }))[1], "plain");
  });
}
