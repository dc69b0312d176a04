/** A release and the current code on Redis. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { testLive } from "./stored/live.ts";
import { optionsOf, releaseIn } from "./stored/release.ts";
import { BROKER, STORE_WITH_RUNS } from "./stored/samples.ts";
import { mirror } from "../support/engines.ts";
import { keepAlive } from "../support/keep_alive.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";
import { testSharedWork } from "./shared_work.ts";

for (const { old, skip, url } of await recentReleasesOn(() => serverOrSkip("redis"))) {
  testLive("store redis", { old, sample: STORE_WITH_RUNS, url, skip });
  testLive("broker redis", { old, sample: BROKER, url, skip });
  testSharedWork("redis", { old, url, skip });
  testPartners("redis", { old, variables: { MUON_KV: url, MUON_BROKER: url }, skip });
  if (old.commit !== LAST_RELEASE) continue;

  test(`store redis: ${old.commit} and the current code write the same keys, and watch each other`, {
    skip: old.skip || skip,
  }, async () => {
    using _ = keepAlive();
    await using meshes = new AsyncDisposableStack();
    const stores = await Array.fromAsync([old.folder, ROOT], async (root) => {
      const muon = await releaseIn(root);
      const options = await optionsOf(muon, { broker: "memory", namespace: "both", settings: { kv: url } });
      return await meshes.use(await muon.connect(options)).use(muon.stores).of("").open();
    });
    const mirrors = await Promise.all(stores.map((kv) => mirror(kv, "a/")));
    const writes = [];
    await Promise.all(stores.flatMap((kv, writer) =>
      Array.from({ length: 16 }, async (_, n) => {
        for (let round = 0; round < 20; round++) {
          const key = `a/${n % 4}`;
          const content = `${writer} ${n} ${round}`;
          writes.push({ key, content, revision: await kv.commit([{ key, value: utf8(content) }]) });
        }
      })
    ));
    assert.equal(new Set(writes.map(({ revision }) => revision)).size, writes.length);
    writes.sort((a, b) => a.revision - b.revision);
    const latest = new Map(writes.map(({ key, content }) => [key, content]));
    await until(() => mirrors.every((seen) => isDeepStrictEqual(seen, latest)));

    const [released, current] = stores;
    const step = { key: "a/0", value: utf8("last") };
    const revision = await current.commit([step]);
    await until(() => mirrors[0].get("a/0") === "last");
    assert.ok(await released.commit([{ ...step, revision }]) > revision);
  });
}
