// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { readFixture, releasesSince } from "./fixture.ts";
import { assertUnchanged, checkProgram } from "./saved_services.ts";

test("a file of muon check --save keeps perAccount, and so shows its loss", async () => {
  const edit = (source) => source.replace("@Workflow({", "@Workflow({ perAccount: true,");
  const { lines } = await checkProgram(ROOT, { edit });
  const { code, output } = await checkProgram(ROOT, { against: lines });
  assert.match(output, /workflow ship: has lost perAccount: true/);
  assert.equal(code, 1);
});

for (const release of releasesSince("1fa12b9b")) {
  test(`a file of muon check --save of ${release} fits the unchanged program`, async () => {
    await assertUnchanged(ROOT, (await readFixture(release, "saved_services")).records);
  });

  test(`a file of muon check --save of ${release} shows each break, and stays as it is`, async () => {
    const { records } = await readFixture(release, "saved_services");
    const edit = (source) =>
      source.replace(/(id|book|text|address): z\.string/g, "$1: z.number").replace(
        "cents: z.number",
        "cents: z.string",
      );
    const { code, output, lines } = await checkProgram(ROOT, { against: records, edit });
    for (const part of [/input\.book/, /placed.*\bid\b/, /orders.*cents/, /notes.*text/, /ship.*address/i]) {
      assert.match(output, part);
    }
    assert.deepEqual([code, lines], [1, records]);
  });
}
