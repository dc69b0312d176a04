/**
 * Tests of delayed messages.
 *
 * @module
 */

import assert from "node:assert/strict";
import { collectDeliveries, messageIdsOf, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

const MONTH = 30 * 86_400_000;

/** Defines the tests of delayed messages. */
export function testLater(run: Run): void {
  run("a message for later is delivered whole at its time, once, and not before", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    const times: number[] = [];
    await other.subscribe(TOPIC, () => void times.push(wall()));
    const received = await collectDeliveries(there, TOPIC, "mail");
    const message = { ...messageOf("1"), key: "k", body: Uint8Array.of(0, 10, 255) };
    const at = wall() + 400;
    assert.deepEqual(await here.publish(TOPIC, message, { at }), { id: "1", accepted: 1 });
    await until(harness, () => received.length === 1 && times.length === 1);
    await harness.advance(200);
    assert.ok(times[0]! >= at, `it came ${at - times[0]!} ms early`);
    assert.equal(times.length + received.length, 2);
    const { id, key, header, body } = received[0]!.message;
    assert.deepEqual({ id, key, header: { ...header }, body: Uint8Array.from(body) }, message);
    assert.deepEqual([await here.cancel!(TOPIC, "1"), await here.scheduled!()], [false, []]);
  });

  run("a message for later can be canceled or moved by its id, in any process", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    const received = await collectDeliveries(there, TOPIC);
    const farFuture = wall() + 6 * MONTH;
    for (const id of ["canceled", "sooner", "now", "a. *ö"]) {
      await here.publish(TOPIC, messageOf(id), { at: farFuture });
    }
    await here.publish("an_other", messageOf("canceled"), { at: farFuture });
    assert.deepEqual([await other.cancel!(TOPIC, "canceled"), await other.cancel!(TOPIC, "canceled")], [
      true,
      false,
    ]);
    await other.publish(TOPIC, messageOf("sooner"), { at: wall() + 200 });
    await other.publish(TOPIC, messageOf("now"), { at: wall() - 1 });
    await until(harness, () => received.length === 2);
    await harness.advance(200);
    assert.deepEqual(sorted(messageIdsOf(received)), ["now", "sooner"]);
    const remaining = await there.scheduled!();
    assert.deepEqual(sorted(remaining.map(({ topic, count }) => `${topic} ${count}`)), [
      "an_other 1",
      `${TOPIC} 1`,
    ]);
    assert.ok(remaining.every(({ next = farFuture }) => Math.abs(next - farFuture) <= 1));
    assert.equal(await there.cancel!(TOPIC, "a. *ö"), true);
    assert.equal(await there.cancel!("an_other", "canceled"), true);
  });

  run("messages for later are listed by time, found by id, and one is delivered now", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (other.findScheduled === undefined) notApplicable("the broker does not list messages for later");
    const find = async (query: object): Promise<string[]> =>
      (await other.findScheduled!({ limit: 10, ...query })).map(({ topic, message }) =>
        `${topic} ${message.id}`
      );
    assert.deepEqual([await find({}), await other.deliverNow!(TOPIC, "a.*")], [[], false]);
    const at = Math.ceil(wall()) + MONTH;
    const message = { ...messageOf("a.*"), key: "k", body: Uint8Array.of(0, 10, 255) };
    await here.publish(TOPIC, message, { at: at + 2 });
    await here.publish("an_other", messageOf("a.*"), { at: at + 1 });
    await here.publish(TOPIC, messageOf("b"), { at });
    assert.deepEqual(await find({ limit: 2 }), [`${TOPIC} b`, "an_other a.*"]);
    assert.deepEqual(await find({ topic: TOPIC }), [`${TOPIC} b`, `${TOPIC} a.*`]);
    assert.deepEqual(await find({ id: "a.*" }), ["an_other a.*", `${TOPIC} a.*`]);
    const [found] = await other.findScheduled({ topic: TOPIC, id: "a.*", limit: 1 });
    assert.equal(found!.at, at + 2);

    const received = await collectDeliveries(there, TOPIC, "mail");
    assert.equal(await other.deliverNow!(TOPIC, "a.*"), true);
    await until(harness, () => received.length === 1);
    for (const { id, key, header, body } of [found!.message, received[0]!.message]) {
      assert.deepEqual({ id, key, header: { ...header }, body: Uint8Array.from(body) }, message);
    }
    await harness.advance(100);
    assert.deepEqual(await find({}), [`${TOPIC} b`, "an_other a.*"]);
    assert.deepEqual([await other.deliverNow!(TOPIC, "a.*"), received.length], [false, 1]);
    assert.deepEqual([await here.cancel!(TOPIC, "b"), await here.cancel!("an_other", "a.*")], [true, true]);
  });

  run("due messages that their topic refuses are kept, and hold up no other topic", async (harness) => {
    const { here, there, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    if (harness.block === undefined) notApplicable("the harness cannot block a topic");
    await here.publish("blocked", messageOf("first"));
    await harness.block("blocked");
    const received = await collectDeliveries(there, TOPIC);
    let at = 0;
    const schedule = async (id: string): Promise<void> => {
      const due = at = wall() + 2_000;
      // Schedule the message again if it was refused after its due time. On a busy machine, it may already be due when
      // it arrives, and the blocked topic then refuses it at once.
      await here.publish("blocked", messageOf(id), { at: due })
        .catch((error) => wall() < due ? Promise.reject(error) : schedule(id));
    };
    await Promise.all(Array.from({ length: 1_000 }, (_, i) => schedule(`${i}`)));
    await here.publish(TOPIC, messageOf("1"), { at: Math.max(at, wall()) + 100 });
    await until(harness, () => received.length === 1);
    assert.equal((await here.scheduled!()).find(({ topic }) => topic === "blocked")?.count, 1_000);
  });

  run("messages for later outlive their publisher, and wait for a subscriber", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    if (!here.can.durable) notApplicable("the broker is not durable");
    await (await other.subscribe(TOPIC, () => {}, { queue: "mail" })).drain();
    const allIds = Array.from({ length: 300 }, (_, i) => `${i}`);
    const at = wall() + 1_000;
    await Promise.all(allIds.map((id) => other.publish(TOPIC, { ...messageOf(id), key: "k" }, { at })));
    await other[Symbol.asyncDispose]();
    await harness.advance(at - wall());
    const received = await collectDeliveries(there, TOPIC, "mail");
    await until(harness, () => received.length >= allIds.length, 30_000);
    await harness.advance(50);
    assert.deepEqual(
      here.can.ordered
        ? messageIdsOf(received)
        : messageIdsOf(received).toSorted((a, b) => Number(a) - Number(b)),
      allIds,
    );
  });
}
