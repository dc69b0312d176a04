/**
 * The values of `z.date()`, which are stored as ISO text.
 *
 * @module
 */

import assert from "node:assert/strict";
import { z } from "zod";
import type { Part } from "./part.ts";
import { connectAsTool } from "./store_parts.ts";

function day(number: number): Date {
  return new Date(Date.UTC(2030, 0, number, 12, 30, 15, 7));
}

const Loan = z.object({
  due: z.date(),
  renewals: z.array(z.object({ at: z.date() })),
  returned: z.date().nullable(),
  note: z.string(),
});

/** The note looks like a date, and must stay a text. */
function loan(number: number): z.infer<typeof Loan> {
  return { due: day(number), renewals: [{ at: new Date(-1) }], returned: null, note: day(number).toJSON() };
}

/** 1fa12b9b leaves this default out of the stored value. */
const Reader = z.object({ name: z.string(), since: z.date().default(day(1)) });

/** Dates in a bucket: as the whole value, in fields and lists, and as a default. */
export const DATES: Part = {
  since: "1fa12b9b",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    await mesh.use(muon.kv("openings", z.date())).set("first", day(2));
    await mesh.use(muon.kv("reminders", Loan)).set("ada", loan(3));
    await mesh.use(muon.kv("readers", Reader)).set("ada", { name: "Ada" } as z.infer<typeof Reader>);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    assert.deepEqual(await mesh.use(muon.kv("openings", z.date())).get("first"), day(2));
    assert.deepEqual(await mesh.use(muon.kv("readers", Reader)).get("ada"), { name: "Ada", since: day(1) });
    const reminders = mesh.use(muon.kv("reminders", Loan));
    assert.deepEqual(await reminders.get("ada"), loan(3));
    await reminders.update("ada", (value) => ({ ...value!, returned: day(4) }));
    assert.deepEqual(await reminders.get("ada"), { ...loan(3), returned: day(4) });
  },
};

const DECLARED = { unique: ["due"], index: ["returned"] } as const;

/** Dates in a table: in a unique field, in an index, and in a cursor. */
export const DATES_IN_ROWS: Part = {
  since: "1fa12b9b",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const loans = mesh.use(muon.table("loans", Loan, DECLARED));
    for (const number of [9, 10]) await loans.set(`loan${number}`, loan(number));
    await loans.set("loan11", { ...loan(11), returned: day(5) });
    const [latest] = await Array.fromAsync(loans.find({ order: "-due" }));
    return { dateCursor: latest!.cursor };
  },
  async check(muon, options, { dateCursor }) {
    await using mesh = await muon.connect(options);
    const loans = mesh.use(muon.table("loans", Loan, DECLARED));
    const keysOf = (query: Parameters<typeof loans.find>[0]): Promise<string[]> =>
      Array.fromAsync(loans.find(query), ({ key }) => key);
    assert.deepEqual(await loans.get("loan9"), loan(9));
    assert.deepEqual(await keysOf({ where: { returned: day(5) } }), ["loan11"]);
    assert.deepEqual(await keysOf({ order: "-due", after: dateCursor }), ["loan10", "loan9"]);
    await assert.rejects(loans.set("twin", loan(9)), (error) => muon.duplicateField(error) === "due");
    await loans.set("loan8", loan(8));
    assert.deepEqual(await keysOf({ where: { due: { to: day(10) } }, order: "due" }), [
      "loan8",
      "loan9",
      "loan10",
    ]);
  },
};

/** The default of a date, which is stored. So a reader whose default gives another time gets the time of the write. */
export const DEFAULT_DATES: Part = {
  since: "fca51196",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    await mesh.use(muon.kv("visitors", Reader)).set("ada", { name: "Ada" } as z.infer<typeof Reader>);
    return {};
  },
  async check(muon, options) {
    await using mesh = await muon.connect(options);
    const visitors = mesh.use(muon.kv("visitors", Reader.extend({ since: z.date().default(day(2)) })));
    assert.deepEqual(await visitors.get("ada"), { name: "Ada", since: day(1) });
  },
};
