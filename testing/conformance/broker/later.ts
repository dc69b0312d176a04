/**
 * Tests of delayed messages.
 *
 * @module
 */

import assert from "node:assert/strict";
import { collectDeliveries, messageIdsOf, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

const MONTH_MS = 30 * 86_400_000;

/** Defines the tests of delayed messages. */
export function testLater(run: Run): void {
  run("a message for later is delivered whole at its time, once, and not before", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    const deliveryTimes: number[] = [];
    await other.subscribe(TOPIC, () => void deliveryTimes.push(wall()));
    const receivedDeliveries = await collectDeliveries(there, TOPIC, "mail");
    const message = { ...messageOf("1"), key: "k", body: Uint8Array.of(0, 10, 255) };
    const dueAt = wall() + 400;
    assert.deepEqual(await here.publish(TOPIC, message, { at: dueAt }), { id: "1", accepted: 1 });
    await until(harness, () => receivedDeliveries.length === 1 && deliveryTimes.length === 1);
    await harness.advance(200);
    assert.ok(deliveryTimes[0]! >= dueAt, `it came ${dueAt - deliveryTimes[0]!} ms early`);
    assert.equal(deliveryTimes.length + receivedDeliveries.length, 2);
    const { id, key, header, body } = receivedDeliveries[0]!.message;
    assert.deepEqual({ id, key, header: { ...header }, body: Uint8Array.from(body) }, message);
    assert.deepEqual([await here.cancel!(TOPIC, "1"), await here.scheduled!()], [false, []]);
  });

  run("a message for later can be canceled or moved by its id, in any process", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    const receivedDeliveries = await collectDeliveries(there, TOPIC);
    const farFuture = wall() + 6 * MONTH_MS;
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
    await until(harness, () => receivedDeliveries.length === 2);
    await harness.advance(200);
    assert.deepEqual(sorted(messageIdsOf(receivedDeliveries)), ["now", "sooner"]);
    const stillScheduled = await there.scheduled!();
    assert.deepEqual(sorted(stillScheduled.map(({ topic, count }) => `${topic} ${count}`)), [
      "an_other 1",
      `${TOPIC} 1`,
    ]);
    assert.ok(stillScheduled.every(({ next = farFuture }) => Math.abs(next - farFuture) <= 1));
    assert.equal(await there.cancel!(TOPIC, "a. *ö"), true);
    assert.equal(await there.cancel!("an_other", "canceled"), true);
  });

  run("canceling one occurrence of a message for later spares another", async (harness) => {
    const { here, there, wall = Date.now } = harness;
    if (!["sqlite", "postgres", "redis", "memory"].includes(here.name)) {
      notApplicable("the broker may ignore the occurrence");
    }
    const message = { ...messageOf("1"), header: { "muon-occurrence": "2/new" } };
    await here.publish(TOPIC, message, { at: wall() + MONTH_MS });
    assert.equal(await there.cancel!(TOPIC, "1", "1/old"), false);
    assert.equal(await there.cancel!(TOPIC, "1", "2/new"), true);
    assert.deepEqual(await here.scheduled!(), []);
  });

  run("messages for later are listed by time, found by id, and one is delivered now", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (other.findScheduled === undefined) notApplicable("the broker does not list messages for later");
    const findScheduledIds = async (query: object): Promise<string[]> =>
      (await other.findScheduled!({ limit: 10, ...query })).map(({ topic, message }) =>
        `${topic} ${message.id}`
      );
    assert.deepEqual([await findScheduledIds({}), await other.deliverNow!(TOPIC, "a.*")], [[], false]);
    const dueAt = Math.ceil(wall()) + MONTH_MS;
    const message = { ...messageOf("a.*"), key: "k", body: Uint8Array.of(0, 10, 255) };
    await here.publish(TOPIC, message, { at: dueAt + 2 });
    await here.publish("an_other", messageOf("a.*"), { at: dueAt + 1 });
    await here.publish(TOPIC, messageOf("b"), { at: dueAt });
    assert.deepEqual(await findScheduledIds({ limit: 2 }), [`${TOPIC} b`, "an_other a.*"]);
    assert.deepEqual(await findScheduledIds({ topic: TOPIC }), [`${TOPIC} b`, `${TOPIC} a.*`]);
    assert.deepEqual(await findScheduledIds({ id: "a.*" }), ["an_other a.*", `${TOPIC} a.*`]);
    const [foundEvent] = await other.findScheduled({ topic: TOPIC, id: "a.*", limit: 1 });
    assert.equal(foundEvent!.at, dueAt + 2);

    const receivedDeliveries = await collectDeliveries(there, TOPIC, "mail");
    assert.equal(await other.deliverNow!(TOPIC, "a.*"), true);
    await until(harness, () => receivedDeliveries.length === 1);
    for (const { id, key, header, body } of [foundEvent!.message, receivedDeliveries[0]!.message]) {
      assert.deepEqual({ id, key, header: { ...header }, body: Uint8Array.from(body) }, message);
    }
    await harness.advance(100);
    assert.deepEqual(await findScheduledIds({}), [`${TOPIC} b`, "an_other a.*"]);
    assert.deepEqual([await other.deliverNow!(TOPIC, "a.*"), receivedDeliveries.length], [false, 1]);
    assert.deepEqual([await here.cancel!(TOPIC, "b"), await here.cancel!("an_other", "a.*")], [true, true]);
  });

  run("due messages that their topic refuses are kept, and hold up no other topic", async (harness) => {
    const { here, there, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    if (harness.block === undefined) notApplicable("the harness cannot block a topic");
    await here.publish("blocked", messageOf("first"));
    await harness.block("blocked");
    const receivedDeliveries = await collectDeliveries(there, TOPIC);
    let dueAt = 0;
    const scheduleMessage = async (id: string): Promise<void> => {
      const messageDueAt = dueAt = wall() + 2_000;
      // Schedule the message again if it was refused after its due time. On a busy machine, it may already be due when
      // it arrives, and the blocked topic then refuses it at once.
      await here.publish("blocked", messageOf(id), { at: messageDueAt })
        .catch((error) => wall() < messageDueAt ? Promise.reject(error) : scheduleMessage(id));
    };
    await Promise.all(Array.from({ length: 1_000 }, (_, i) => scheduleMessage(`${i}`)));
    await here.publish(TOPIC, messageOf("1"), { at: Math.max(dueAt, wall()) + 100 });
    await until(harness, () => receivedDeliveries.length === 1);
    assert.equal((await here.scheduled!()).find(({ topic }) => topic === "blocked")?.count, 1_000);
  });

  run("messages for later outlive their publisher, and wait for a subscriber", async (harness) => {
    const { here, there, other, wall = Date.now } = harness;
    if (!here.can.schedule) notApplicable("the broker keeps no messages for later");
    if (!here.can.durable) notApplicable("the broker is not durable");
    await (await other.subscribe(TOPIC, () => {}, { queue: "mail" })).drain();
    const allIds = Array.from({ length: 300 }, (_, i) => `${i}`);
    const dueAt = wall() + 1_000;
    await Promise.all(
      allIds.map((id) => other.publish(TOPIC, { ...messageOf(id), key: "k" }, { at: dueAt })),
    );
    await other[Symbol.asyncDispose]();
    await harness.advance(dueAt - wall());
    const receivedDeliveries = await collectDeliveries(there, TOPIC, "mail");
    await until(harness, () => receivedDeliveries.length >= allIds.length, 30_000);
    await harness.advance(50);
    assert.deepEqual(
      here.can.ordered
        ? messageIdsOf(receivedDeliveries)
        : messageIdsOf(receivedDeliveries).toSorted((a, b) => Number(a) - Number(b)),
      allIds,
    );
  });
}
