/**
 * The views of runs, and the asks that runs have taken.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { MeshOptions } from "../../../mod.ts";
import type { Flow, Workflows } from "../../../os/mod.ts";
import { failingBroker } from "./outbox_parts.ts";
import { Order, order, type Part } from "./part.ts";
import type { Release } from "./release.ts";

const signals = { bid: Order };
const Bids = z.array(Order);

interface Auctions {
  /** Takes two bids, and shows those that it has. */
  auction(input: void, flow: Flow<typeof signals, typeof Bids>): Promise<void>;
}

async function startAuctions(
  muon: Release,
  options: MeshOptions,
): Promise<AsyncDisposable & Pick<Workflows<Auctions>, "auction">> {
  const { Service, Workflow } = muon;
  @Service("auctions")
  class Runs implements Auctions {
    @Workflow({ signals, view: Bids, retention: Infinity })
    async auction(_: void, flow: Flow<typeof signals, typeof Bids>): Promise<void> {
      const bids: Order[] = [];
      for (const name of ["first", "second"]) {
        bids.push((await flow.wait(name, "bid")).data);
        flow.show(bids);
      }
    }
  }
  const service = muon.createService(options).handle(Runs);
  await service.start();
  const { auction } = muon.workflows<Auctions>(service, "auctions");
  return { auction, [Symbol.asyncDispose]: () => service.stop() };
}

/** A run that waits and one that has ended. Each has a view, and has taken an ask with an idempotency key. */
export const VIEWS_AND_ASKS: Part = {
  since: "next",
  async write(muon, options) {
    // This node must not publish the events which other parts have left in the store's outbox.
    await using node = await startAuctions(muon, { ...options, broker: failingBroker(muon, options) });
    for (const id of ["open", "ended"]) {
      await node.auction(id).start();
      await node.auction(id).ask("bid", order(1), { idempotencyKey: "first" });
    }
    await node.auction("ended").ask("bid", order(2));
    await node.auction("ended").result();
    return {};
  },
  async check(muon, options) {
    await using node = await startAuctions(muon, options);
    const bothBids = [order(1), order(2)];
    for (const [id, state, view] of [["open", "waiting", [order(1)]], ["ended", "done", bothBids]] as const) {
      const run = node.auction(id);
      // Compare only the first bid, because the response to a repeat is the latest view once the stored one has expired.
      assert.deepEqual((await run.ask("bid", order(1), { idempotencyKey: "first" }))?.[0], order(1));
      await assert.rejects(run.ask("bid", order(3), { idempotencyKey: "first" }), {
        status: "invalid_argument",
      });
      const status = await run.status();
      assert.deepEqual([status.state, status.view], [state, view]);
    }
    assert.deepEqual(await node.auction("open").ask("bid", order(2)), bothBids);
    await assert.rejects(node.auction("ended").ask("bid", order(3)), { status: "failed_precondition" });
  },
};
