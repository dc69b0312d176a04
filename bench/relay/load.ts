/**
 * Publishes orders with keys, on two topics in turn.
 *
 *   load.ts direct|outbox
 */
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import postgres from "postgres";
import { createService, SILENT } from "../../mod.ts";
import { event, outbox } from "../../os/mod.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { loop, measure, settings } from "../load.ts";

const { address, calls, inflight } = settings();
const [database, broker] = address.split(" ") as [string, string];

const sql = postgres(database, { onnotice() {} });
const events = outbox({ name: "sql", open: () => sql }, { lane: "service" });
const counts = { stored: 0, handled: 0 };
const service = createService({
  name: "shop",
  registry: "memory",
  address: "127.0.0.1:0",
  broker,
  log: SILENT,
  uses: [events],
});
for (const topic of ["handled.0", "handled.1"]) {
  service.subscribe(topic, () => void counts.handled++, { queue: "q", durable: false });
}
await service.start();
// Count at the broker, because the interceptors of an outbox's event run at its write.
service.use({
  name: "counter",
  open(context) {
    const counted = processOf(context).broker!;
    const publish = counted.publish.bind(counted);
    counted.publish = async (...args) => {
      const receipt = await publish(...args);
      counts.stored++;
      return receipt;
    };
  },
});

function orderOf(n: number): object {
  const items = [1, 2, 3].map((item) => ({
    sku: `SKU-${n % 97}-${item}`,
    quantity: item,
    cents: 1_299 * item,
  }));
  return {
    id: `order-${n}`,
    customer: `customer-${n % 1_000}`,
    mail: "ada@example.com",
    currency: "EUR",
    items,
  };
}

/** Returns the events a second until all are stored, or handled. Only the topics `handled.*` have a subscriber. */
async function rateOf(until: keyof typeof counts, count: number): Promise<number> {
  const orders = Array.from(
    { length: count },
    (_, n) => event(`${until}.${n % 2}`, orderOf(n), { key: `customer-${n % 1_000}` }),
  );
  const end = counts[until] + count;
  const isDirect = process.argv[2] === "direct";
  if (!isDirect) await sql.begin((tx) => service.use(events).publishAll(tx, orders));
  const began = performance.now();
  if (isDirect) {
    await loop(
      async (n) => void await service.publish(orders[n]!.topic.name, orders[n]!.event, orders[n]!.options),
      count,
      {
        inflight,
      },
    );
  }
  while (counts[until] < end) await setTimeout(1);
  return count / (performance.now() - began) * 1_000;
}

await rateOf("stored", calls);
await rateOf("handled", calls / 4);
await measure(async () => ({
  calls: 2 * calls,
  stored: await rateOf("stored", calls),
  handled: await rateOf("handled", calls),
}));
