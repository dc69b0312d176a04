/** The parts that no release has recorded yet are written and checked by the current code. */
// test: once
import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { ENGINES } from "./engines.ts";
import { optionsOf, releaseIn } from "./release.ts";
import { SAMPLES } from "./samples.ts";

for (const [name, sample] of Object.entries(SAMPLES).filter(([, { engine }]) => engine === "sqlite")) {
  const parts = sample.parts.filter(({ since }) => since === "next");
  if (parts.length === 0) continue;
  test(`${name}: the parts for the next release open`, async () => {
    using _ = keepAlive();
    const muon = await releaseIn(ROOT);
    for (const part of parts) {
      await using file = await ENGINES.sqlite();
      const options = sample.options(file.url);
      const kept = await part.write(muon, await optionsOf(muon, options));
      await part.check(muon, await optionsOf(muon, options, Date.now()), kept);
    }
  });
}
