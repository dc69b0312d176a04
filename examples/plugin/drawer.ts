/** A store plugin: `VersionedKv` adds expiry, revisions and watches to an engine with compare-and-swap. */
import { EventEmitter, on } from "node:events";
import { setImmediate as roundTrip } from "node:timers/promises";
import { type Backend, type Versioned, VersionedKv } from "@muon/muon/os";
import { definePlugin } from "@muon/muon/plugin";

/** Stands for a client of your database. */
export function openDrawer(): Backend {
  const entries = new Map<string, Versioned>();
  const feed = new EventEmitter().setMaxListeners(0);
  const entryOf = (key: string) => entries.get(key) ?? { key, data: undefined, version: 0 };
  let last = 0;
  return {
    name: "drawer",
    can: { steps: 100, durable: false, minTtl: 1, maxValue: 65_536 },
    read: (key) => roundTrip(entryOf(key)),
    scan: (prefix) => roundTrip([...entries.values()].filter(({ key }) => key.startsWith(prefix))),
    // All steps or none: one transaction.
    async swap(steps) {
      await roundTrip();
      if (steps.some(({ key, version }) => version !== undefined && version !== entryOf(key).version)) return;
      const version = ++last;
      for (const { key, data } of steps) {
        if (data === undefined) continue;
        entries.set(key, { key, data: data ?? undefined, version });
        feed.emit("change", key);
      }
      return version;
    },
    async *changes(prefix, signal) {
      const changed = on(feed, "change", { signal });
      yield undefined; // From here on, no change is missed.
      for await (const [key] of changed) if (key.startsWith(prefix)) yield key;
    },
    async [Symbol.asyncDispose]() {},
  };
}

export default definePlugin({
  kind: "kv",
  name: "drawer",
  create: ({ system }) => new VersionedKv(openDrawer(), system.clock),
});
