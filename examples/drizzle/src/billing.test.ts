import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "@muon/muon";
import { inMemory, replace } from "@muon/muon/testing";
import { db } from "../db.ts";
import { openPglite } from "../pglite.ts";
import { customers } from "../schema.ts";
import { Billing } from "./billing.ts";

test("the totals add up a customer's invoices", { timeout: 60_000 }, async () => {
  await using database = await openPglite();
  await using service = createService({ ...inMemory({ isolated: true }), uses: [replace(db, database)] });
  await service.handle(Billing).start();
  const billing = service.client<Billing>("billing");

  const [ada] = await database.insert(customers).values({ email: "ada@example.com", name: "Ada" })
    .returning();
  for (const cents of [1_200, 300]) await billing.add({ customerId: ada.id, cents });
  assert.deepEqual(await billing.totals(), [{ name: "Ada", cents: 1_500 }]);
});
