/** Writers that stop in the middle of a commit. servers_test.ts runs the conformance suites on NATS. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { text, utf8 } from "../../../runtime/util/bytes.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { Journal } from "./journal.ts";
import type { Kv } from "../../../os/store/kv.ts";
import { type Versioned, VersionedKv } from "../../../os/store/versioned.ts";

/** Returns a function that connects to one backend in memory. It awaits `beforeSwap` before each write. */
function backend(): (beforeSwap?: () => unknown) => Kv {
  const entries = new Map<string, Versioned>();
  let last = 0;
  return (beforeSwap) =>
    new VersionedKv(
      new Journal({
        name: "single",
        can: { steps: 64, durable: false, minTtl: 1, maxValue: 3_000 },
        read: (key) => Promise.resolve(entries.get(key) ?? { key, data: undefined, version: 0 }),
        scan: () => Promise.resolve([...entries.values()]),
        async swap([step]) {
          const { key, data, version } = step!;
          await beforeSwap?.();
          if (version !== (entries.get(key)?.version ?? 0)) return undefined;
          entries.set(key, { key, data: data ?? undefined, version: ++last });
          return last;
        },
        changes: () => assert.fail("nothing watches"),
        [Symbol.asyncDispose]: () => Promise.resolve(),
      }, { isNew: false, retired: false }),
      new VirtualClock(),
    );
}

const contents = async (kv: Kv) =>
  (await Array.fromAsync(kv.list(""), ({ key, value }) => `${key}=${text(value)}`)).join();

for (const done of [0, 1, 2, 3, 4]) {
  test(`a writer that freezes after ${done} of 5 swaps commits all or nothing, and overwrites nothing later`, async () => {
    const connect = backend();
    const other = connect();
    const lock = await other.commit([{ key: "lock", value: utf8("a") }, { key: "cart", value: utf8("0") }]);
    const [frozen, woken] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let swaps = 0;
    const committing = connect(async () => {
      if (swaps++ < done) return;
      frozen.resolve();
      await woken.promise;
    }).commit([
      { key: "lock", revision: lock! },
      { key: "order", value: utf8("1") },
      { key: "cart", value: null },
      { key: "event", value: utf8("placed") },
    ]);
    await frozen.promise;
    assert.equal(await contents(other), done === 0 ? "cart=0,lock=a" : "event=placed,lock=a,order=1");
    const revision = (await other.get("order"))?.revision;

    await other.commit([...["lock", "order", "cart"].map((key) => ({ key, value: utf8("b") })), {
      key: "event",
      value: null,
    }]);
    woken.resolve();
    assert.equal(await committing, revision);
    assert.equal(await contents(other), "cart=b,lock=b,order=b");
  });
}
