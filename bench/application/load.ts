/**
 * Sends each kind of request to a shop, checks the responses, and reads the CPU time of the shop and its database in between.
 */
import { setTimeout } from "node:timers/promises";
import { httpClient } from "../http_client.ts";
import { loop, measure, settings } from "../load.ts";
import { usageOf } from "../server_cpu.ts";
import type { RequestName } from "./question.ts";
import { CUSTOMERS, type Id, ITEMS, LARGE, type Order, PAGE, ROWS, type ShopAddress } from "./shop.ts";

/** A kind of request. */
interface Work {
  /** Number of requests in a turn. */
  readonly count: number;
  /** Sends one request, and returns whether the response is right. `n` counts all requests of the load. */
  readonly send: (n: number) => Promise<boolean>;
}

/** Number of small customers who are logged in. */
const LOGINS = Math.min(200, CUSTOMERS);
/** A prime, whose multiples spread the requests over the orders and items. */
const STRIDE = 7_919;
/** How long the events of a turn may take after its last response, in ms. */
const SHIPPING = 60_000;

const { address, inflight, warmupRounds } = settings();
const { site, database } = JSON.parse(address) as ShopAddress;
const send = httpClient(site);
const tokens = new Map<string, string>();
let sent = 0;
let placed = 0;

const WORK: Readonly<Record<RequestName, Work>> = {
  one: { count: 6_000, send: (n) => readOrder(`o${n * STRIDE % LARGE}`) },
  small: { count: 2_000, send: async (n) => (await newestOf(`c${n % LOGINS}`)).length === PAGE },
  large: { count: 2_000, send: async () => (await newestOf("large"))[PAGE - 1]?.id === `o${LARGE - PAGE}` },
  place: { count: 1_000, send: (n) => place(`c${n % LOGINS}`, `i${n * STRIDE % ITEMS}`) },
  contended: { count: 300, send: (n) => place(`c${n % LOGINS}`, "i1") },
};

for (const id of ["large", ...Array.from({ length: LOGINS }, (_, n) => `c${n}`)]) {
  tokens.set(id, await request<string>("POST /login", { body: { id } }));
}
for (let round = 0; round < warmupRounds; round++) await playRound();
await measure(playRound);

/** Returns the CPU time for each kind of request, in µs: as a whole, and in the database alone. */
async function playRound(): Promise<Record<string, number>> {
  const figures: Record<string, number> = {};
  for (const [name, work] of Object.entries(WORK)) {
    // A run with few rows only checks that all works, so its turns are short.
    const count = Math.ceil(work.count * Math.min(1, ROWS / 300_000));
    const before = await cpuSoFar();
    await loop(
      async () => {
        if (!await work.send(sent++)) throw new Error(`wrong answer to a request of the kind "${name}"`);
      },
      count,
      { inflight },
    );
    await untilShipped();
    const after = await cpuSoFar();
    figures[name] = (after.all - before.all) / count;
    figures[`${name}_database`] = (after.database - before.database) / count;
  }
  return figures;
}

/** The shop reports its own time, because `usageOf` would lose the time of its threads that have ended. */
async function cpuSoFar(): Promise<{ readonly all: number; readonly database: number }> {
  const shop = await request<number>("GET /cpu");
  const { cpu } = usageOf({ pid: database });
  return { all: shop + cpu, database: cpu };
}

async function readOrder(id: string): Promise<boolean> {
  return (await request<Order>(`GET /orders/${id}`, { customer: "large" })).id === id;
}

/** Returns a customer's list, without the orders that are another's or out of order. */
async function newestOf(customer: string): Promise<Order[]> {
  const orders = await request<Order[]>("GET /orders", { customer });
  return orders.filter((order, n) =>
    order.customer === customer && (n === 0 || order.at <= orders[n - 1]!.at)
  );
}

async function place(customer: string, item: string): Promise<boolean> {
  const { id } = await request<Id>("POST /orders", { customer, body: { item, note: "" } });
  placed++;
  return typeof id === "string";
}

async function untilShipped(): Promise<void> {
  const end = performance.now() + SHIPPING;
  while (await request<number>("GET /shipped") < placed) {
    if (performance.now() > end) throw new Error("some events were not handled");
    await setTimeout(50);
  }
}

async function request<T>(
  route: string,
  { customer, body }: { readonly customer?: string; readonly body?: object } = {},
): Promise<T> {
  const text = JSON.stringify(body) ?? "";
  const head = [
    `${route} HTTP/1.1`,
    `Host: ${site}`,
    ...customer === undefined ? [] : [`Authorization: Bearer ${tokens.get(customer)}`],
    ...body === undefined ? [] : ["Content-Type: application/json", `Content-Length: ${text.length}`],
  ];
  return JSON.parse(await send(`${head.join("\r\n")}\r\n\r\n${text}`)) as T;
}
