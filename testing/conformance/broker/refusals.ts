/**
 * Tests of the requests that a broker must refuse.
 *
 * @module
 */

import assert from "node:assert/strict";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { collectDeliveries, messageOf, rejectionOf, type Run, TOPIC } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of unsupported, invalid and aborted requests. */
export function testRefusals(run: Run): void {
  run("what the broker cannot do is refused at once", async ({ there }) => {
    if (!there.can.durable) {
      const refusal = await rejectionOf(there.subscribe(TOPIC, () => {}, { queue: "q", durable: true }));
      assert.ok(refusal instanceof MuonError);
      assert.equal(refusal.status, "unimplemented");
      assert.match(refusal.detail, /durable/);
    }
    await assert.rejects(there.subscribe(TOPIC, () => {}, { concurrency: 0 }), RangeError);
    await assert.rejects(there.subscribe(TOPIC, () => {}, { queue: "" }), TypeError);
    await assert.rejects(there.subscribe("", () => {}), TypeError);
    await assert.rejects(there.publish("two words", messageOf("1")), TypeError);
  });

  run("a pattern of topics is refused by a broker without patterns", async ({ there }) => {
    if (there.can.wildcard) notApplicable("the broker has patterns");
    for (const pattern of ["user.*", "user.>"]) {
      await assert.rejects(there.subscribe(pattern, () => {}), { status: "unimplemented" });
    }
  });

  run("an aborted signal keeps a message from going out", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const reason = new Error("changed my mind");
    assert.equal(
      await rejectionOf(harness.here.publish(TOPIC, messageOf("1"), { signal: AbortSignal.abort(reason) })),
      reason,
    );
    await harness.advance(50);
    assert.equal(receivedDeliveries.length, 0);
  });
}
