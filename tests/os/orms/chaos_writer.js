/** Commits and rolls back orders with their events, and prints the outcome of each transaction. */
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { createService } from "../../../mod.ts";
import { outbox } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";

const { clients, name, url, broker, plan } = JSON.parse(process.env.CHAOS);
const client = (await import(clients)).CLIENTS.postgres[name](url);
const events = outbox({ name: "db", open: () => client.database, close: client.close });
const service = createService({ ...inMemory(), name: "shop", broker, uses: [events] });
// The relay goes on after the last transaction, until the test stops the process.
setInterval(() => {}, 1_000);
await service.start();

const ROLLBACK = new Error("rolled back");

/** The bits of `choices` select the order of the two writes, the options of the event, and the end. */
async function place(id, choices) {
  let hasBegun = false;
  const outcome = await client.transact(async (open) => {
    hasBegun = true;
    const options = [{}, {}, { key: "customer" }, { id, delay: 50 }][choices & 3];
    const steps = [
      () => client.run(open, `INSERT INTO orders VALUES ('${id}')`),
      () => setTimeout(1),
      () => service.use(events).publish(open, "order.placed", id, options),
    ];
    for (const step of choices & 4 ? steps : steps.toReversed()) await step();
    if (choices >> 3 === 0) throw ROLLBACK;
  }).then(() => "committed", (error) => error === ROLLBACK ? "rolled back" : "interrupted");
  if (hasBegun) return console.log(JSON.stringify({ id, outcome }));
  await setTimeout(100);
  await place(id, choices);
}

const remaining = plan.entries();
await Promise.all(Array.from({ length: 4 }, async () => {
  for (const [number, choices] of remaining) await place(`${process.pid}-${number}`, choices);
}));
