/** The programs of `examples/recipes`, to which the guides refer, print what they should. */
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";

const FOLDER = "examples/recipes";
const OUTPUTS = {
  "batches.ts": "inserted /a /b /c\n",
  "children.ts": "label for tea, label for milk\n",
  "cloud_events.ts": 'invoice.made {"order":"42","year":2027}\n',
  "debounce.ts": "rebuilt a and b\nrebuilt c\n",
  "exactly_once.ts": "declined 0\n",
  "outbox.ts": "mail for order 42\n",
  "progress.ts": "done 1000 video.mp4\n",
  "race.ts": "stopped at page 4\n",
  "rename_field.ts": '1\nemail\n{"mail":2}\n',
  "timers.ts": "canceled: true\noverdue: 42\n",
};

test("each recipe has an expected output", async () => {
  const others = (await readdir(join(ROOT, FOLDER))).filter((name) => !(name in OUTPUTS));
  assert.deepEqual(others.toSorted(), ["README.md", "start.ts"]);
});

for (const [name, output] of Object.entries(OUTPUTS)) {
  test(`${name} runs`, async () => {
    await using recipe = spawnOn(currentRuntime(), join(FOLDER, name));
    assert.equal(await recipe.exited, 0, recipe.stderr);
    assert.equal(recipe.stdout, output);
  });
}
