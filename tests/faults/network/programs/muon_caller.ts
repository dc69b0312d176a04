/**
 * A {@link Caller} with muon.
 *
 * @module
 */

import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../mod.ts";
import { Caller } from "../caller.ts";
import { obey } from "../commands.ts";
import type { ShopService } from "./muon_server.ts";

const mesh = await connect();
const shop = mesh.client<ShopService>("shop");

async function knownNodes(): Promise<number> {
  return (await mesh.registry.getService("shop")).flatMap(({ nodes }) => nodes).length;
}

obey(
  new Caller({
    async discover(nodes) {
      while (await knownNodes() < nodes) await sleep(100);
    },
    get: (timeout) => shop.get(undefined, { timeout }),
    put: (timeout) => shop.put(undefined, { timeout }),
    download: (bytes, timeout) => shop.download(bytes, { timeout }),
    items: (input) => shop.items(input),
  }),
);
