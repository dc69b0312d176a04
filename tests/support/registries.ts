/**
 * What the tests of registries on real servers share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Registry } from "../../runtime/registry/registry.ts";
import { lineLogger, type Logger } from "../../runtime/base/log/log.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import type { RegistryHarness } from "../../testing/conformance/registry.ts";
import { type RegistryWatch, watching } from "../../testing/conformance/registry_watching.ts";
import { until } from "../../testing/conformance/real_time.ts";

/** A time to live that outlasts a test. */
export const LONG = { ttl: 60_000 };

/** Returns the harness of two registries, in real time. */
export function harnessOf(here: Registry, there: Registry): RegistryHarness {
  return {
    here,
    there,
    advance: (ms) => sleep(ms),
    async [Symbol.asyncDispose]() {
      await here[Symbol.asyncDispose]();
      await there[Symbol.asyncDispose]();
    },
  };
}

/** Follows a watch in real time, and waits up to a minute for what it should see. */
export function watchOf(
  registry: Registry,
  service?: string,
): RegistryWatch & { sees(...ids: string[]): Promise<unknown> } {
  const watch = watching({ advance: (ms) => sleep(ms) }, registry, service);
  const ids = () => watch.records.flatMap(({ nodes }) => nodes.map(({ id }) => id)).sort().join();
  const sees = (...wanted: string[]) =>
    until(() => watch.events.length > 0 && ids() === wanted.join(), { state: ids });
  return Object.assign(watch, { sees });
}

/** Returns the ids of a service's nodes. */
export async function idsOf(registry: Registry, service = "greeter"): Promise<string[]> {
  return (await registry.getService(service)).flatMap(({ nodes }) => nodes.map(({ id }) => id)).sort();
}

/** Returns a logger, and a count of its lines that match. */
export function recordedLog(): { readonly log: Logger; count(line: RegExp): number } {
  const lines: string[] = [];
  return {
    log: lineLogger((line) => lines.push(line), { time: false }),
    count: (pattern) => lines.filter((line) => pattern.test(line)).length,
  };
}

/** Returns a system that has only these variables, so that it reaches no server of the machine. */
export function withVariables(system: System, variables: Readonly<Record<string, string>> = {}): System {
  const env = { value: (name: string) => variables[name] };
  const envNames = { value: () => Object.keys(variables) };
  return { ...system, platform: Object.create(system.platform, { env, envNames }) };
}

/** Checks that two namespaces and none see only their own nodes. Their names could be mistaken for each other. */
export async function checkNamespaces(
  open: (namespace: string | undefined) => Promise<Registry>,
): Promise<void> {
  const registries = await Promise.all([undefined, "shop", "shop-test"].map(open));
  try {
    for (const [at, registry] of registries.entries()) {
      const nodes = [{ id: "same", address: `127.0.0.1:${at + 1}`, metadata: {} }];
      for (const name of ["apart", `apart.${at}`]) {
        await registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, LONG);
      }
    }
    for (const [at, registry] of registries.entries()) {
      const names = (await registry.listServices()).map(({ name }) => name);
      assert.deepEqual(names.filter((name) => name.includes("apart")), ["apart", `apart.${at}`]);
      const nodes = (await registry.getService("apart")).flatMap((record) => record.nodes);
      assert.deepEqual(nodes.map(({ address }) => address), [`127.0.0.1:${at + 1}`]);
    }
  } finally {
    for (const registry of registries) await registry[Symbol.asyncDispose]();
  }
}
