/**
 * The code of a release, taken from git, writes a sample to a running server, and the current code checks it. This needs no
 * dump of the server, so it also reaches what no fixture can hold.
 *
 * @module
 */

import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import type { Unpacked } from "../../support/releases.ts";
import { joined } from "./part.ts";
import { optionsOf, releaseIn, type ReleaseName } from "./release.ts";
import type { Sample } from "./samples.ts";

/** Options of {@link testLive}. */
export interface LiveOptions {
  /** The release that writes. */
  readonly old: Unpacked<ReleaseName>;
  readonly sample: Sample;
  /** The address of a server or a file that has nothing of this sample yet. */
  readonly url: string;
  /** Why the server is missing. @default {false} */
  readonly skip?: string | false;
}

/** Tests a sample twice: without a namespace, and in one, whose data has other names on the server. */
export function testLive(name: string, { old, sample, url, skip = false }: LiveOptions): void {
  for (const namespace of [undefined, "shop-eu"]) {
    const where = namespace === undefined ? "" : " in a namespace";
    test(`${name}: opens what ${old.commit} has written${where}`, { skip: old.skip || skip }, async () => {
      using _ = keepAlive();
      const [released, current] = [await releaseIn(old.folder), await releaseIn(ROOT)];
      const { write, check } = joined(sample.parts, old.commit);
      const options = { ...sample.options(url), namespace };
      const kept = await write(released, await optionsOf(released, options));
      // Kafka refuses records from the future, and no part of a broker needs a later clock.
      const written = options.broker === undefined ? Date.now() : undefined;
      await check(current, await optionsOf(current, options, written), kept);
    });
  }
}
