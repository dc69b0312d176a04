/**
 * The dead letter of an external topic. It has no fixture, because no client can restore how far a consumer has come.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Context } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { releasesSince } from "./fixture.ts";
import type { LiveOptions } from "./live.ts";
import { optionsOf, releaseIn } from "./release.ts";

const TOPIC = "Company.billed";
const QUEUE = "Printer";

/** Options of {@link testExternalLetter}. */
export interface ExternalLetterOptions extends Pick<LiveOptions, "old" | "skip"> {
  /** Creates a topic as its owner would, and returns its URL for `--external_topics`. */
  createTopic(topic: string): Promise<string>;
  /** Returns that URL after the changelog's steps. @default {it stays} */
  readonly upgrade?: (url: string) => string;
}

/**
 * Tests that the current code lists a release's dead letter, and delivers it again with the id, time and headers of its
 * record. Releases without external topics get no test.
 */
export function testExternalLetter(
  name: string,
  { old, skip, createTopic, upgrade = (url) => url }: ExternalLetterOptions,
): void {
  if (!releasesSince("fca51196").includes(old.commit)) return;
  test(
    `external topic on ${name}: opens a dead letter of ${old.commit}`,
    { skip: old.skip || skip },
    async () => {
      using _ = keepAlive();
      const url = await createTopic(TOPIC);
      const received: string[] = [];
      const startPrinter = async (checkout: string, result: unknown) => {
        const muon = await releaseIn(checkout);
        const own = { broker: "memory", externalTopics: { [TOPIC]: checkout === ROOT ? upgrade(url) : url } };
        const handle = (event: unknown, { uniqueEventId, eventTime, eventHeaders }: Context): unknown => {
          received.push(JSON.stringify([event, uniqueEventId, eventTime, eventHeaders?.Team]));
          return result;
        };
        const service = muon.createService({ ...await optionsOf(muon, own), name: "printer" })
          .subscribe(TOPIC, handle, { queue: QUEUE, durable: false });
        await service.start();
        return service;
      };
      {
        await using released = await startPrinter(old.folder, { deadLetter: "no paper" });
        await released.publish(TOPIC, { cents: 4 }, { headers: { Team: "sales" } });
        await until(async () => (await Array.fromAsync(released.deadLetters)).length > 0, {
          what: "the dead letter",
        });
      }
      await using current = await startPrinter(ROOT, undefined);
      const letters = await Array.fromAsync(current.deadLetters);
      assert.deepEqual(
        letters.map(({ topic, queue, reason, attempts }) => [topic, queue, reason, attempts]),
        [[TOPIC, QUEUE, "no paper", 1]],
      );
      await current.deadLetters.redrive(letters[0]!);
      await until(() => received.length > 1, { what: "the letter that was delivered again" });
      assert.match(received[0]!, /^\[{"cents":4},"\w{32}",\d{13},"sales"\]$/);
      assert.equal(received[1], received[0]);
    },
  );
}
