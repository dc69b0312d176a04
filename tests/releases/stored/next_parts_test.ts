/** The parts that no release has recorded yet are written and checked by the current code. */
// test: once
import { test } from "node:test";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { ENGINES } from "./engines.ts";
import { optionsOf, releaseIn } from "./release.ts";
import { SAMPLES } from "./samples.ts";

test(
  "the parts for the next release open",
  ifApplicable(async () => {
    using _ = keepAlive();
    const muon = await releaseIn(ROOT);
    const parts = Object.values(SAMPLES).filter(({ engine }) => engine === "sqlite").flatMap((sample) =>
      sample.parts.filter(({ since }) => since === "next").map((part) => ({ sample, part }))
    );
    if (parts.length === 0) notApplicable("the last release has recorded all parts");
    for (const { sample, part } of parts) {
      await using file = await ENGINES.sqlite();
      const options = sample.options(file.url);
      const kept = await part.write(muon, await optionsOf(muon, options));
      await part.check(muon, await optionsOf(muon, options, Date.now()), kept);
    }
  }),
);
