/**
 * Helpers for the tests of stores on real servers.
 *
 * @module
 */

import { connect, system } from "../../mod.ts";
import type { Kv } from "../../os/store/kv.ts";
import { stores } from "../../os/kv/stores.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { text } from "../../runtime/base/util/bytes.ts";
import { withStore } from "./stores.ts";

/** The store of a process of its own, with what it has logged. `env`: all its variables. */
export async function openStore(
  url: string,
  env: Readonly<Record<string, string>> = {},
): Promise<{ readonly kv: Kv; readonly lines: string[] } & AsyncDisposable> {
  const machine = await system();
  const platform = { ...machine.platform, env: (name: string) => env[name] };
  const lines: string[] = [];
  // With a clock of its own, it shares no connection.
  const options = withStore({ kv: url }, { ...machine, platform, clock: { ...machine.clock } });
  const mesh = await connect({
    ...options,
    environment: true,
    log: lineLogger((line) => lines.push(line), { time: false }),
  });
  const close = () => mesh[Symbol.asyncDispose]();
  try {
    return { kv: await mesh.use(stores).of("").open(), lines, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Returns the values under a prefix as text, kept current by a watch until the store is closed. */
export async function mirror(kv: Kv, prefix: string): Promise<ReadonlyMap<string, string>> {
  const values = new Map<string, string>();
  const { promise, resolve, reject } = Promise.withResolvers<typeof values>();
  (async () => {
    for await (const change of kv.watch(prefix)) {
      if (change.type === "sync") values.clear();
      if (change.type === "delete") values.delete(change.key);
      const entries = change.type === "sync" ? change.entries : change.type === "set" ? [change.entry] : [];
      for (const { key, value } of entries) values.set(key, text(value));
      resolve(values);
    }
  })().catch(reject);
  return await promise;
}
