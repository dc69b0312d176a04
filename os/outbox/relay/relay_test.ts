/** The relay of the outboxes that need no server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { keepAlive } from "../../../tests/support/keep_alive.ts";
import { relayTests } from "../../../tests/support/outbox/relay_suite.ts";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { down, start } from "../../../tests/support/outbox/world.ts";

let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe("the outbox of a store", () => {
  relayTests(inKv);

  test("reads a backlog a few times, not once for each batch", async () => {
    await using world = await start(inKv);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    const words = Array.from({ length: 2_000 }, (_, n) => `${n}`);
    for (const word of words) await shop.write("a", word);
    away = false;
    await world.until(() => shop.heard.length === words.length);
    assert.deepEqual(shop.heard, words);
    assert.ok(world.listed.entries < 3 * words.length, `${world.listed.entries} entries were listed`);
  });
});

describe("an outbox in node:sqlite", () => relayTests(inSqlite));
