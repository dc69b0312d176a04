/**
 * Records what a release stores, as the fixtures in the folder `NAME`, one of `RELEASES`. Then checks that this release can use what the
 * current code writes. The keys and tokens in the fixtures are made here, and protect nothing.
 *
 * ```sh
 * npx bun tests/releases/stored/record.ts NAME CHECKOUT_OF_THE_RELEASE [SAMPLE…]
 * ```
 *
 * @module
 */

import process from "node:process";
import { ROOT } from "../../../tools/runtimes.ts";
import { backUp } from "./backup.ts";
import { ENGINES } from "./engines.ts";
import { releasesSince, writeFixture } from "./fixture.ts";
import { joined } from "./part.ts";
import { optionsOf, releaseIn, RELEASES } from "./release.ts";
import { BACKUP, SAMPLES } from "./samples.ts";
import { assertUnchanged, checkProgram } from "./saved_services.ts";

const [given, checkout, ...only] = process.argv.slice(2);
const release = RELEASES.find((name) => name === given);
if (release === undefined || checkout === undefined) {
  throw new TypeError("Usage: record.ts NAME CHECKOUT [SAMPLE…]. Add NAME to RELEASES in release.ts first");
}
const [old, current] = [await releaseIn(checkout), await releaseIn(ROOT)];
const isChosen = (name: string): boolean => only.length === 0 || only.includes(name);

for (const [name, { engine, since, options, parts }] of Object.entries(SAMPLES)) {
  if (!isChosen(name) || !releasesSince(since).includes(release)) continue;
  const { write, check } = joined(parts, release);
  await using recorded = await ENGINES[engine]();
  const kept = await write(old, await optionsOf(old, options(recorded.url)));
  await writeFixture(release, name, { written: Date.now(), kept, records: await recorded.dump() });

  await using shared = await ENGINES[engine]();
  // A new store would get the newest format. The release creates it here, although it finds nothing in it.
  if (name === "store_postgres" || name === "store_nats") {
    await check(old, await optionsOf(old, options(shared.url)), kept).catch(() => {});
  }
  const ofCurrent = await write(current, await optionsOf(current, options(shared.url)));
  await check(old, await optionsOf(old, options(shared.url), Date.now()), ofCurrent);
  console.log(name);
}

if (isChosen("backup") && releasesSince("7c65f33").includes(release)) {
  await using file = await ENGINES.sqlite();
  const kept = await joined(BACKUP.parts, release).write(old, await optionsOf(old, BACKUP.options(file.url)));
  await writeFixture(release, "backup", {
    written: Date.now(),
    kept,
    records: await backUp(checkout, file.url),
  });
  if (releasesSince("eefecb9").includes(release)) {
    const records = await backUp(checkout, file.url, ["--buckets", "muon.flow"]);
    await writeFixture(release, "backup_of_runs", { written: Date.now(), kept, records });
  }
  console.log("backup");
}

if (isChosen("saved_services") && releasesSince("1fa12b9b").includes(release)) {
  const { lines } = await checkProgram(checkout);
  await writeFixture(release, "saved_services", { written: Date.now(), kept: {}, records: lines });
  await assertUnchanged(checkout, (await checkProgram(ROOT)).lines);
  console.log("saved_services");
}
