import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { redriveDeadLetters } from "../../events/internal/dead_letters.ts";
import { SILENT } from "../../base/log/log.ts";
import { checkLetterAge } from "./old_letters.ts";

const [HOUR, DAY] = [3_600_000, 86_400_000];

test("a dead letter needs force from the last hour on in which first remembers its event", () => {
  const letter = { message: { id: "42" }, time: DAY };
  checkLetterAge(letter, 31 * DAY - HOUR - 1);
  assert.throws(() => checkLetterAge(letter, 31 * DAY - HOUR), {
    status: "failed_precondition",
    message: /"42" became a dead letter 30 days ago.*--force/,
  });
});

test("delivering all dead letters again skips the old ones, unless it is forced", async () => {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const handled = [];
  let isFixed = false;
  await using service = createService({ ...inMemory({ isolated: true }), name: "shop", system, log: SILENT })
    .subscribe("paid", (id) => isFixed ? void handled.push(id) : { deadLetter: "a bug" }, { queue: "bills" });
  await service.start();
  for (const [id, wait] of [["old", 2 * DAY], ["recent", 29 * DAY]]) {
    await service.publish("paid", id);
    await clock.advance(1);
    clock.jump(wait);
  }
  isFixed = true;
  const { again, skipped } = await redriveDeadLetters(service.deadLetters, {});
  await clock.advance(1);
  assert.deepEqual([again, skipped, handled], [1, 1, ["recent"]]);
  assert.deepEqual(await redriveDeadLetters(service.deadLetters, { force: true }), { again: 1 });
  await clock.advance(1);
  assert.deepEqual(handled, ["recent", "old"]);
});
