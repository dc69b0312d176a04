/**
 * The payloads of the workloads, and their schemas. They are seeded, so that client and server make the same data.
 *
 * @module
 */
import * as z from "zod";

const WORDS = "green tea kettle with lid steel cup set of four large small gift box please leave at the door"
  .split(" ");
const NON_ASCII = ["Größe", "crème brûlée", "緑茶", "чайник", "jalapeño", "🎁"];
const STATES = ["open", "paid", "shipped", "returned"] as const;
const CITIES = ["Zürich", "Lyon", "Leeds", "Kraków", "Porto", "Austin"];

let seed = 1;

/** Returns a whole number from 0 to `limit` - 1. */
export function random(limit: number): number {
  seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
  return (seed >>> 8) % limit;
}

const times = <T>(length: number, make: () => T): T[] => Array.from({ length }, make);
const pick = <T>(list: readonly T[]): T => list[random(list.length)]!;
const hex = (length: number): string => times(length, () => random(16).toString(16)).join("");
const time = (): string => new Date(1.75e12 + random(1e7) * 997).toISOString();
const words = (count: number): string => times(count, () => pick(random(20) ? WORDS : NON_ASCII)).join(" ");

/** Returns a UUID. */
export function uuid(): string {
  return `${hex(8)}-${hex(4)}-4${hex(3)}-a${hex(3)}-${hex(12)}`;
}

/** Makes a value from the first seed. Its strings are flat, as a database driver returns them. */
function generate(make: () => unknown, { hasDates = false } = {}): unknown {
  seed = 1;
  return JSON.parse(
    JSON.stringify(make()),
    (key, value) => hasDates && key.endsWith("At") ? new Date(value) : value,
  );
}

/** The schema of {@link order}. A peer receives its date as text. */
export const Order: z.ZodType = z.object({
  id: z.uuid(),
  customerId: z.uuid(),
  status: z.enum(STATES),
  currency: z.string(),
  note: z.string(),
  createdAt: z.coerce.date(),
  address: z.object({ street: z.string(), city: z.string(), zip: z.string(), country: z.string() }),
  items: z.array(
    z.object({
      productId: z.uuid(),
      sku: z.string(),
      title: z.string(),
      quantity: z.int().min(1),
      price: z.number(),
    }),
  ),
});

/** Returns an order of 1 kB. */
export function order(): unknown {
  return generate(() => ({
    id: uuid(),
    customerId: uuid(),
    status: "open",
    currency: "EUR",
    note: words(14),
    createdAt: time(),
    address: { street: "Hauptstraße 1", city: "Zürich", zip: "8001", country: "CH" },
    items: times(5, () => ({
      productId: uuid(),
      sku: `SKU-${hex(6)}`,
      title: words(4),
      quantity: 1 + random(5),
      price: random(1e4) / 100,
    })),
  }), { hasDates: true });
}

/** Whether the times of a page are `Date`s or ISO text. */
export interface PageOptions {
  readonly hasDates: boolean;
}

/** Returns the schema of {@link page}. */
export function pageSchema({ hasDates }: PageOptions): z.ZodType {
  const date = hasDates ? z.date() : z.string();
  return z.object({
    next: z.string(),
    rows: z.array(z.object({
      id: z.uuid(),
      customerId: z.uuid(),
      number: z.int(),
      status: z.enum(STATES),
      title: z.string(),
      note: z.string().nullable(),
      city: z.string(),
      total: z.number(),
      currency: z.string(),
      gift: z.boolean(),
      tags: z.array(z.string()),
      createdAt: date,
      updatedAt: date,
    })),
  });
}

/** Returns a page of rows, of which 50 take 19 kB as JSON. */
export function page(rows: number, options: PageOptions): unknown {
  const row = () => ({
    id: uuid(),
    customerId: uuid(),
    number: random(1e6),
    status: pick(STATES),
    title: words(4),
    note: random(4) ? words(14) : null,
    city: pick(CITIES),
    total: random(1e5) / 100,
    currency: "EUR",
    gift: !random(5),
    tags: [pick(WORDS), pick(WORDS)],
    createdAt: time(),
    updatedAt: time(),
  });
  return generate(() => ({ rows: times(rows, row), next: hex(16) }), options);
}

/** The schema of {@link nonAsciiRows} and {@link unevenRows}. */
export const Records: z.ZodType = z.object({
  rows: z.array(z.record(z.string(), z.union([z.string(), z.number(), z.boolean()]))),
});

/** Returns 50 rows in whose texts no word is ASCII. */
export function nonAsciiRows(): unknown {
  const text = (count: number) => times(count, () => pick(NON_ASCII)).join(" ");
  return generate(() => ({
    rows: times(50, () => ({ id: uuid(), title: text(4), author: text(2), body: text(30) })),
  }));
}

/** Returns 100 rows, each with its own choice of about 8 from 200 keys. */
export function unevenRows(): unknown {
  const field = () => [`${pick(WORDS)}_${random(10)}`, pick([words(3), random(1e6), random(2) === 0])];
  return generate(() => ({
    rows: times(100, () => ({ id: uuid(), ...Object.fromEntries(times(4 + random(9), field)) })),
  }));
}

/** The schema of {@link tree}. */
export const Tree: z.ZodType = z.object({
  id: z.int(),
  label: z.string(),
  get children() {
    return z.array(Tree);
  },
});

/** Returns a tree of 205 nodes: 12 branches that are 17 nodes deep. */
export function tree(): unknown {
  const node = (children: unknown[]) => ({ id: random(1e6), label: words(2), children });
  const branch = (depth: number): unknown => node(depth === 1 ? [] : [branch(depth - 1)]);
  return generate(() => node(times(12, () => branch(17))));
}

/** The schema of {@link series}. */
export const Series: z.ZodType = z.object({ points: z.array(z.object({ t: z.number(), v: z.number() })) });

/** Returns 1,000 points of a time series. */
export function series(): unknown {
  let t = 1.75e12;
  return generate(() => ({ points: times(1_000, () => ({ t: t += 1_000, v: random(1e4) / 100 })) }));
}

/** Returns 1 MB of bytes. */
export function bytes(): Uint8Array {
  seed = 1;
  return Uint8Array.from({ length: 1e6 }, () => random(256));
}
