/** Two delayed events, of which one is canceled. */
import { createService } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";

const reminded = Promise.withResolvers<unknown>();
await using shop = createService({ ...inMemory(), name: "shop", logLevel: "warn" })
  .subscribe("order.overdue", reminded.resolve, { queue: "reminders" });
await shop.start();

await shop.publish("order.overdue", "41", { at: new Date("2099-01-01"), id: "order-41" });
await shop.publish("order.overdue", "42", { delay: 50 });
console.log("canceled:", await shop.cancelEvent("order.overdue", "order-41"));
await new Promise((resolve) => setTimeout(resolve, 60));
console.log("overdue:", await reminded.promise);
