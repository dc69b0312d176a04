import assert from "node:assert/strict";
import { test } from "node:test";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { parsePubSubAddress, PubSubNames } from "./address.ts";
import { RetryShare } from "../../../runtime/broker/internal/retry_share.ts";
import { HeldMessages } from "./held_messages.ts";
import { toPubSubMessage } from "./publisher.ts";

/** Returns 300 texts of these parts. */
function texts(parts: readonly string[]): string[] {
  const random = seeded(1);
  const pick = (below: number): number => Math.floor(random.next() * below);
  return Array.from(
    { length: 300 },
    () => Array.from({ length: pick(10) }, () => parts[pick(parts.length)]).join(""),
  );
}

test("an address is a project, an endpoint, or both", () => {
  for (
    const [address, ...expected] of [
      [undefined, undefined, undefined],
      ["my-shop", "my-shop", undefined],
      ["googlepubsub://my-shop?ordered=false", "my-shop", undefined],
      ["localhost:8085", undefined, "localhost:8085"],
      [
        "us-east1-pubsub.googleapis.com/example.com:shop",
        "example.com:shop",
        "us-east1-pubsub.googleapis.com:443",
      ],
    ]
  ) {
    const { project, endpoint } = parsePubSubAddress(address);
    assert.deepEqual([project, endpoint], expected);
  }
  for (const wrong of ["a,b", "ann:s3cret@shop", "shop?format=micro", "host:1/a/b"]) {
    assert.throws(
      () => parsePubSubAddress(wrong),
      (error) => error instanceof TypeError && !/s3cret/.test(error.message),
    );
  }
});

test("any address is read or refused, and its project cannot leave its path", () => {
  for (const address of texts([..."a:/?=.,%1", "%2F", "ordered", "false"])) {
    try {
      assert.doesNotMatch(parsePubSubAddress(address).project ?? "", /\//);
    } catch (error) {
      assert.ok(error instanceof TypeError, `${address}: ${error}`);
    }
  }
});

test("any queue has a subscription of its own with a legal name", () => {
  const names = new PubSubNames("staging", true);
  for (const queue of texts([..."a.ö/ %2F😀"])) {
    const id = names.subscription("topic", queue);
    assert.match(id, /^muon\.ns\.staging\.[\w.%]*$/);
    assert.equal(decodeURIComponent(id), `muon.ns.staging.${queue}`);
  }
  for (const wrong of ["ab", "1st", "google", "a/b", "x".repeat(256), "muon.ns.a.b", "muon.dead-letters"]) {
    assert.throws(() => new PubSubNames(undefined, false).topic(wrong), TypeError, wrong);
  }
});

test("a message beyond Pub/Sub's limits is refused before it joins a batch", () => {
  const many = Object.fromEntries(Array.from({ length: 94 }, (_, i) => [`h${i}`, ""]));
  for (
    const change of [
      { header: { "Google-X": "1" } },
      { header: { ["ä".repeat(129)]: "1" } },
      { header: many },
      { key: "ä".repeat(513) },
      { body: new Uint8Array(10_000_000) },
    ]
  ) assert.throws(() => toPubSubMessage("topic", { ...messageOf("1"), ...change }), RefusedMessage);
  assert.equal(toPubSubMessage("topic", { ...messageOf("1"), key: "ä".repeat(512) }).orderingKey.length, 512);
});

// The service sends several messages of a key in one pull. The emulator never does.
test("of a key that came in one pull only the oldest runs, and the others are not blamed for its failures", () => {
  const pulled = (id: string, ackId = id) => ({
    ackId,
    deliveryAttempt: 3,
    message: { messageId: id, orderingKey: id.slice(0, -1) },
  });
  const held = new HeldMessages();
  const take = (now: number) => held.take(9, now, new RetryShare()).items;
  const described = (items) => items.map(({ pulled, attempt }) => `${pulled.ackId} ${attempt}`);
  held.add(
    "s",
    ["a1", "a2", "b1", "1", "2"].map((id) => pulled(id)),
    (one, behind) => behind ? 1 : one.deliveryAttempt,
  );
  const first = take(0);
  assert.deepEqual(described(first), ["a1 3", "b1 3", "1 3", "2 3"]);

  Object.assign(first[0], { taken: false, due: 50, attempt: 4 });
  held.add("s", [pulled("a2", "a2 again"), pulled("b1")], () => 9);
  assert.deepEqual(held.take(9, 10, new RetryShare()), { items: [], next: 50, hadNew: false });
  assert.deepEqual(described(take(50)), ["a1 4"]);
  held.delete(first[0]);
  assert.deepEqual(described(take(50)), ["a2 again 1"]);
});

test("a member is full with 256 MiB, however few messages that is", () => {
  const held = new HeldMessages();
  const data = new Uint8Array(2 ** 20);
  const pulled = Array.from(
    { length: 256 },
    (_, n) => ({ message: { messageId: `${n}`, orderingKey: "", data } }),
  );
  held.add("s", pulled, () => 1);
  assert.equal(held.isFull, true);
  held.delete(held.all()[0]);
  assert.equal(held.isFull, false);
});
