/** The rows with which an outbox in SQL keeps its leases. No time passes: the tests move the ends of the leases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LaneLease } from "../../../os/outbox/sql/sql_outbox.ts";
import { DAY } from "./world.ts";

/** The leases of an empty outbox. */
export interface LeaseTable {
  /** How long a lease lasts, in ms. */
  readonly lasts: number;
  /** Takes or renews a lease for a process. */
  take(owner: string, lease: LaneLease): Promise<boolean>;
  /** Ends the lease of a process. */
  free(owner: string, lease: LaneLease): Promise<void>;
  /** Changes all leases as if the clock had moved by `ms`. */
  pass(ms: number): Promise<unknown>;
}

const BILLING = { shared: "redis://a", own: "redis://a billing" } as const;
const MAIL = { shared: "redis://a", own: "redis://a mail" } as const;
/** An earlier release publishes all lanes of a broker under this lease. */
const WHOLE_BROKER = { own: "redis://a" } as const;

/** Adds the tests for one database. */
export function leaseTests(create: () => Promise<LeaseTable>): void {
  for (const [name, lease] of Object.entries({ "a lane": BILLING, "any broker": { own: "any" } })) {
    test(`the lease of ${name} has one owner, who can renew it until it ends`, async () => {
      const { take, pass, lasts } = await create();
      for (let renewals = 0; renewals < 2; renewals++) {
        assert.equal(await take("ann", lease), true);
        await pass(0.6 * lasts);
        assert.equal(await take("bob", lease), false);
      }
      await pass(0.6 * lasts);
      assert.deepEqual([await take("bob", lease), await take("ann", lease)], [true, false]);
    });

    test(`only its present owner can end the lease of ${name}`, async () => {
      const { take, free, pass, lasts } = await create();
      await take("ann", lease);
      await pass(2 * lasts);
      await take("bob", lease);
      await free("ann", lease);
      assert.equal(await take("cy", lease), false);
      await free("bob", lease);
      assert.equal(await take("cy", lease), true);
    });
  }

  test("a lease is free after the clock was set back far, but not after a small correction", async () => {
    const { take, pass, lasts } = await create();
    await take("ann", BILLING);
    await pass(-lasts / 2);
    assert.equal(await take("bob", BILLING), false);
    await pass(-DAY);
    assert.equal(await take("bob", BILLING), true);
  });

  test("no lane is published while an earlier release has the lease of the broker", async () => {
    const { take, free } = await create();
    await take("old", WHOLE_BROKER);
    assert.equal(await take("ann", BILLING), false);
    await free("ann", BILLING);
    assert.equal(await take("bob", BILLING), false);
    await free("old", WHOLE_BROKER);
    assert.equal(await take("bob", BILLING), true);
  });

  test("an earlier release gets the lease of a broker only when the last of its lanes is free", async () => {
    const { take, free } = await create();
    assert.deepEqual([await take("ann", BILLING), await take("bob", MAIL)], [true, true]);
    await take("cy", { shared: "redis://ab", own: "redis://ab mail" });
    await free("ann", BILLING);
    assert.equal(await take("old", WHOLE_BROKER), false);
    await free("bob", MAIL);
    assert.equal(await take("old", WHOLE_BROKER), true);
  });
}
