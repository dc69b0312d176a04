import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { TestPair } from "../../../tests/support/worlds/muon_v1.ts";
import { NOTHING, TAKE } from "../../base/util/map_stream.ts";
import { WIRE } from "./limits.ts";
import { LARGEST_WINDOW } from "./stream_window.ts";

const ITEM = new Uint8Array(65_536 - 64);
const ITEMS_IN_WINDOW = WIRE.window / 65_536;

/** A connection whose messages take time, and streams from its listener. */
class Link {
  constructor(rtt, dialler = {}) {
    this.rtt = rtt;
    this.pair = new TestPair({ dialler });
  }

  async roundTrip() {
    const { pair } = this;
    for (const [from, to] of [[pair.dialler, pair.listener], [pair.listener, pair.dialler]]) {
      const messages = [];
      // A writer sends its next item only in the turn after the last one.
      for (let before = -1; before < messages.length;) {
        before = messages.length;
        await pair.clock.advance(0);
        messages.push(...from.take());
      }
      await pair.clock.advance(this.rtt / 2);
      for (const message of messages) to.session.receive(message);
    }
  }

  /** Opens a stream whose writer sends all that it may. */
  async open() {
    const reader = this.pair.dialler.open({ timeout: 0 }).messages[Symbol.asyncIterator]();
    for (let trip = 0; trip < 2; trip++) await this.roundTrip();
    const writer = this.pair.listener.calls.at(-1);
    const stream = { reader, sent: 0, read: 0 };
    (async () => {
      for (;;) {
        stream.sent++;
        await writer.send(ITEM);
      }
    })().catch(() => {});
    return stream;
  }

  /** Reads for some round trips: in each, the items that have arrived, or only `most` of them. */
  async read(stream, { trips, most = Infinity }) {
    for (let trip = 0; trip < trips; trip++) {
      for (let item = 0; item < most && stream.reader[TAKE]() !== NOTHING; item++) stream.read++;
      await this.roundTrip();
    }
  }

  /** Returns the items that a stream's writer sends ahead of its reader. */
  async ahead(stream) {
    for (let trip = 0; trip < 2; trip++) await this.roundTrip();
    return stream.sent - stream.read;
  }
}

describe("the window of a stream", () => {
  test("grows up to its limit while a distant reader keeps up, and shrinks when it falls behind", async () => {
    const link = new Link(80);
    const stream = await link.open();
    await link.read(stream, { trips: 20 });
    assert.equal(await link.ahead(stream), LARGEST_WINDOW / 65_536);
    await link.read(stream, { trips: 200, most: 1 });
    assert.ok(await link.ahead(stream) <= 2 * ITEMS_IN_WINDOW);
  });

  for (
    const [when, rtt, options, reading] of [
      ["nothing is read", 80, {}, { trips: 0 }],
      ["the reader is slower than the link", 80, {}, { trips: 20, most: 1 }],
      ["the peer is near", 2, {}, { trips: 20 }],
      ["the user has set it", 80, { window: WIRE.window - 1 }, { trips: 20 }],
    ]
  ) {
    test(`stays if ${when}`, async () => {
      const link = new Link(rtt, options);
      const stream = await link.open();
      await link.read(stream, reading);
      assert.ok(await link.ahead(stream) <= ITEMS_IN_WINDOW);
    });
  }

  test("stays if the reader never waits, however long the first round trip took", async () => {
    const link = new Link(400);
    const stream = await link.open();
    link.rtt = 2;
    await link.read(stream, { trips: 50, most: 1 });
    assert.ok(await link.ahead(stream) <= ITEMS_IN_WINDOW);
  });

  test("grows only by what the other streams of its connection leave", async () => {
    const link = new Link(80, { held: 16 * WIRE.window });
    const first = await link.open();
    await link.read(first, { trips: 10 });
    assert.equal(await link.ahead(first), 2 * ITEMS_IN_WINDOW);
    const second = await link.open();
    await link.read(second, { trips: 10 });
    assert.equal(await link.ahead(second), ITEMS_IN_WINDOW);
    await first.reader.return();
    await link.read(second, { trips: 10 });
    assert.equal(await link.ahead(second), 2 * ITEMS_IN_WINDOW);
  });
});
