// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { backUp, restore } from "./backup.ts";
import { ENGINES } from "./engines.ts";
import { readFixture, releasesSince } from "./fixture.ts";
import { SHARED_RATES } from "./limit_parts.ts";
import { joined } from "./part.ts";
import { optionsOf, releaseIn } from "./release.ts";
import { REMOTE_CHILDREN } from "./remote_child_parts.ts";
import { ALL_RUNS, BACKUP } from "./samples.ts";
import { VIEWS_AND_ASKS } from "./view_parts.ts";

for (const release of releasesSince("7c65f33")) {
  test(`a backup of ${release} is restored whole`, async () => {
    using _ = keepAlive();
    const { written, kept, records } = await readFixture(release, "backup");
    await using file = await ENGINES.sqlite();
    await restore(ROOT, file.url, { records });
    const muon = await releaseIn(ROOT);
    const options = await optionsOf(muon, BACKUP.options(file.url), written);
    await joined(BACKUP.parts, release).check(muon, options, kept);
  });
}

for (const release of releasesSince("eefecb9")) {
  test(`a backup of ${release} with a chosen bucket replaces only that bucket`, async () => {
    using _ = keepAlive();
    const { written, kept, records } = await readFixture(release, "backup_of_runs");
    await using file = await ENGINES.sqlite();
    const muon = await releaseIn(ROOT);
    const options = await optionsOf(muon, BACKUP.options(file.url), written);
    await SHARED_RATES.write(muon, options);
    await restore(ROOT, file.url, { records, flags: ["--replace"] });
    await joined([...ALL_RUNS, SHARED_RATES], release).check(muon, options, kept);
  });
}

test("a backup keeps parents, their children in other services, and the calls that are closed", async () => {
  using _ = keepAlive();
  await using source = await ENGINES.sqlite();
  await using target = await ENGINES.sqlite();
  const muon = await releaseIn(ROOT);
  const kept = await REMOTE_CHILDREN.write(muon, await optionsOf(muon, BACKUP.options(source.url)));
  const records = await backUp(ROOT, source.url);
  assert.equal(records.filter((line) => line.includes("muon.flow/closed/courier/carry/")).length, 1);
  await restore(ROOT, target.url, { records });
  await REMOTE_CHILDREN.check(muon, await optionsOf(muon, BACKUP.options(target.url), Date.now()), kept);
});

test("a backup keeps the views of runs, and the asks that they have taken", async () => {
  using _ = keepAlive();
  await using source = await ENGINES.sqlite();
  await using target = await ENGINES.sqlite();
  const muon = await releaseIn(ROOT);
  const kept = await VIEWS_AND_ASKS.write(muon, await optionsOf(muon, BACKUP.options(source.url)));
  await restore(ROOT, target.url, { records: await backUp(ROOT, source.url) });
  await VIEWS_AND_ASKS.check(muon, await optionsOf(muon, BACKUP.options(target.url), Date.now()), kept);
});
