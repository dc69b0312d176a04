/**
 * The situations of golden files that have workflows.
 *
 * @module
 */

import { MuonError, SILENT } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { Clubs, startClubs } from "../clubs.ts";
import { FailingOrders, startOrders } from "../failing_orders.ts";
import { Parcels, startParcels } from "../parcels.ts";
import { AS_ADA, Flights, startTrips, Trips } from "../trips.ts";
import { shopWith } from "../worlds/workflow_world.ts";
import type { Run } from "./run.ts";

/** Each prepares a run, which has a shop of its own. */
export const WORKFLOW_SITUATIONS: Readonly<Record<string, (run: Run) => unknown>> = {
  async "a release has a typo"({ shop }) {
    const service = await shop.start((one) => one.handle(FailingOrders), { id: "orders", log: SILENT });
    await startOrders(service, { fails: 12, undoes: 6, declined: 2, blocks: 3, waits: 1 });
    await shop.clock.advance(1_000);
  },
  async "an order is refunded"({ shop }) {
    const Shop = shopWith(
      async (_, flow) => {
        await flow.step("charge", () => {}, { undo() {} });
        throw new MuonError("failed_precondition", "Sold out");
      },
      {},
    );
    const service = await shop.start((one) => one.handle(Shop), { id: "refunds", log: SILENT });
    await workflows<InstanceType<typeof Shop>>(service, "shop").order("1").start();
    await shop.clock.advance(1_000);
  },
  async "accounts have runs"({ shop }) {
    await startClubs(await shop.start((one) => one.handle(Clubs), { id: "clubs", log: SILENT }));
    await shop.clock.advance(1_000);
  },
  async "trips have flights"({ shop }) {
    const [trips, flights] = await Array.fromAsync(
      [Trips, Flights],
      (Class) => shop.start((one) => one.handle(Class), { id: Class.name, log: SILENT }),
    );
    await startTrips(trips!);
    await shop.clock.advance(1_000);
    return flights;
  },
  async "the airline has gone"(run) {
    const { shop } = run;
    await shop.stop(await WORKFLOW_SITUATIONS["trips have flights"]!(run) as AsyncDisposable);
    const { book } = workflows<Trips>(await shop.connect(), "trips");
    await Promise.all([
      book("rome").cancel(AS_ADA),
      book("lima").start("Lima", AS_ADA),
      shop.clock.advance(5_000),
    ]);
  },
  async "the trip is given up"({ shop }) {
    await shop.muon("workflows cancel trips book rome --force");
    await shop.clock.advance(1_000);
  },
  async "parcels are shipped"({ shop }) {
    const service = await shop.start((one) => one.handle(Parcels), { id: "parcels", log: SILENT });
    await startParcels(service, async (ms) => {
      for (let passed = 0; passed < ms; passed += ms / 16) {
        await shop.clock.advance(1_000);
        await shop.clock.jump(ms / 16 - 1_000);
      }
      // The records have expired in the jumps, and are renewed.
      await shop.clock.advance(30_000);
    });
  },
};
