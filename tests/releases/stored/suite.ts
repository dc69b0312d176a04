/** What a release has stored opens whole, and what a later one has stored is refused and stays as it is. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { type Engine, ENGINES } from "./engines.ts";
import { readFixture, releasesSince } from "./fixture.ts";
import { joined } from "./part.ts";
import { optionsOf, releaseIn, type ReleaseName } from "./release.ts";
import { SAMPLES } from "./samples.ts";

/** The marker of the next format, as a later release must write it. */
const NEWER: Record<string, unknown[]> = {
  store_sqlite: ["PRAGMA user_version = 2"],
  store_deno: [[["muon.kv", "muon.kv", "muon.kv/!format"], `${"\0".repeat(8)}2`]],
  store_postgres: ["UPDATE muon_kv_head SET version = 3"],
  store_mysql: ["ALTER TABLE muon_kv COMMENT = 'muon_format_2'"],
  store_redis: [["HSET", "{muon.kv}:muon.kv/!format", "v", "2", "r", "1"]],
  store_etcd: [["muon/muon.kv/!format", "2"]],
  store_consul: [["muon/muon=2Ekv/=21format", "2"]],
  store_nats: [
    { subject: "$KV.muon.muon=2Ekv.=21format", data: "2" },
    { subject: "$KV.muon.muon=2Ejournal", data: "a journal of format 2" },
  ],
  broker_sqlite: ["PRAGMA user_version = 2"],
  broker_redis: [["SET", "muon:format", "2"]],
  broker_postgres: ["UPDATE muon_broker SET version = 2"],
  broker_jetstream: [{ stream: { name: "muon_format_2", subjects: ["muon.format"] } }],
  outbox_sqlite: ["CREATE TABLE muon_outbox_format AS SELECT 2 AS version"],
  outbox_postgres: ["COMMENT ON TABLE muon_outbox IS 'muon_format_2'"],
  outbox_mysql: ["ALTER TABLE muon_outbox COMMENT = 'muon_format_2'"],
};

const muon = await releaseIn(ROOT);

/** The engines that are servers of Debian. stored_test.ts has the files, and consul_long_test.ts has Consul. */
export const SERVER_KINDS = (Object.keys(ENGINES) as (keyof typeof ENGINES)[])
  .filter((kind) => !["sqlite", "deno", "consul"].includes(kind));

/**
 * Tests the samples of an engine. They take turns on one server.
 *
 * @param choose Picks some of the releases that have a sample. It gets the oldest first.
 */
export function testStored(
  kind: keyof typeof ENGINES,
  choose = (releases: readonly ReleaseName[]): readonly ReleaseName[] => releases,
): void {
  const skip = kind !== "sqlite" && kind !== "deno" && without(kind);
  let current: Engine | undefined;
  async function emptyEngine(): Promise<Engine> {
    if (current?.clear === undefined) {
      await current?.[Symbol.asyncDispose]();
      current = await ENGINES[kind]();
    } else await current.clear();
    return current;
  }

  describe(kind, () => {
    after(() => current?.[Symbol.asyncDispose]());
    for (const [name, sample] of Object.entries(SAMPLES).filter(([, { engine }]) => engine === kind)) {
      for (const release of choose(releasesSince(sample.since))) {
        test(`${name}: opens the data of ${release}, and refuses a newer format`, { skip }, async () => {
          using _ = keepAlive();
          await checkFixture(await emptyEngine(), { name, release });
        });
      }
    }
  });
}

async function checkFixture(
  engine: Engine,
  { name, release }: { readonly name: string; readonly release: ReleaseName },
): Promise<void> {
  const sample = SAMPLES[name]!;
  const { written, kept, records } = await readFixture(release, name);
  const { write, check } = joined(sample.parts, release);
  await engine.restore(records);
  const options = await optionsOf(muon, sample.options(engine.url), written);
  await check(muon, options, kept);

  await engine.restore(NEWER[name]!);
  const before = await engine.dump();
  const refusal = /later version of muon, in format [23]\. .* update this program/;
  await assert.rejects(check(muon, options, kept), refusal);
  await assert.rejects(write(muon, options), refusal);
  assert.deepEqual(await engine.dump(), before);
}
