/**
 * Follows a registry's watch in a test.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { applyEvent } from "../../runtime/registry/driver.ts";
import type { Registry, RegistryEvent } from "../../runtime/registry/registry.ts";

/** Summarizes service records as one line for each version, with the ids of its nodes. */
export function shape(records: readonly ServiceRecord[]): string[] {
  return records
    .map(({ version, nodes }) => `${version}: ${nodes.map(({ id }) => id).sort().join(" ")}`)
    .sort();
}

/** The events of a watch, and the service records that result from applying them. Disposing it ends the watch. */
export interface RegistryWatch extends AsyncDisposable {
  readonly events: readonly RegistryEvent[];
  readonly records: readonly ServiceRecord[];
  names(): string[];
  until(condition: () => boolean): Promise<void>;
}

/** Follows a watch and applies its events to a list of records. */
export function watching(
  harness: { advance(ms: number): Promise<void> },
  registry: Registry,
  service: string | undefined,
): RegistryWatch {
  const controller = new AbortController();
  const events: RegistryEvent[] = [];
  let records: readonly ServiceRecord[] = [];
  const watchPromise = (async () => {
    for await (const event of registry.watch({ service, signal: controller.signal })) {
      events.push(event);
      records = applyEvent(records, event);
    }
  })();
  return {
    events,
    get records() {
      return records;
    },
    names: () => {
      const names = events.flatMap((event) =>
        event.type === "sync" ? event.services.map(({ name }) => name) : [event.service.name]
      );
      return [...new Set(names)].sort();
    },
    async until(condition) {
      for (let i = 0; i < 200 && !condition(); i++) await harness.advance(50);
      assert.ok(
        condition(),
        `a watch of ${service ?? "all"} never saw ${condition}; it knows ${shape(records)}`,
      );
    },
    async [Symbol.asyncDispose]() {
      controller.abort();
      await watchPromise;
    },
  };
}
