/**
 * What the conformance suites of the OS's event, log, monitor, router and trace share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Context, Service, ServiceDefinition, ServiceOptions } from "../../mod.ts";

/** An implementation, and a system of services for it to work on. Disposing it stops everything. */
export interface PartHarness<T> extends AsyncDisposable {
  /** The implementation. */
  readonly part: T;
  /** Starts a service with the same user, registry, broker and store, after `add` has added its handlers. */
  start(add: (service: Service) => unknown, options?: ServiceOptions): Promise<Service>;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting. */
  advance(ms: number): Promise<void>;
}

/** Options of a suite. */
export interface PartSuite<T> {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness without services, events or routes. */
  readonly create: () => Promise<PartHarness<T>>;
  /** Why the suite cannot run here, such as a server that is not installed. @default {false: it runs} */
  readonly skip?: string | false;
}

/** Returns a function that declares a test with a new harness. */
export function testsOf<T>(
  kind: string,
  { name, create, skip = false }: PartSuite<T>,
): (title: string, body: (harness: PartHarness<T>) => Promise<void>) => void {
  return (title, body) =>
    void test(`${kind} ${name}: ${title}`, { skip }, async () => {
      await using harness = await create();
      await body(harness);
    });
}

/** Lets time pass until a condition holds, for a minute at most. */
export async function eventually(
  time: { advance(ms: number): Promise<void> },
  holds: () => unknown,
): Promise<void> {
  for (let waited = 0; !await holds(); waited += 50) {
    assert.ok(waited < 60_000, `never true: ${holds}`);
    await time.advance(50);
  }
}

/** Returns an `add` for {@link PartHarness.start}: a service with one endpoint, `Test.Run`. */
export function serving(
  name: string,
  run: (input: never, ctx: Context) => unknown,
  version = "1.0.0",
): (service: Service) => Service {
  const definition: ServiceDefinition = {
    name,
    version,
    handler: "Test",
    metadata: {},
    forward: [],
    endpoints: [{ name: "Test.Run", member: "run", idempotent: false }],
    subscriptions: [],
  };
  return (service) => service.handle(definition, { run });
}

/** Registers the node `<service>-dead`, at whose address no such service listens. */
export function registerDead(
  { registry }: Pick<Service, "registry">,
  service: string,
  address = "127.0.0.1:1",
): Promise<void> {
  const node = { id: `${service}-dead`, address, metadata: { server: "muon", muon: "muon.v1" } };
  return registry.register({ name: service, version: "0", metadata: {}, endpoints: [], nodes: [node] }, {
    ttl: 3_600_000,
  });
}

/** Returns call options for a trace whose id is a digit 32 times. */
export function inTrace(
  digit: string,
  { sampled = true } = {},
): { readonly metadata: Record<string, string> } {
  return { metadata: { traceparent: `00-${digit.repeat(32)}-${"1".repeat(16)}-0${sampled ? 1 : 0}` } };
}

/** Collects the items of an endless stream. Disposing aborts its signal, which must end it without an error. */
export function collect<T>(
  open: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncDisposable & { readonly items: readonly T[] } {
  const stop = new AbortController();
  const items: T[] = [];
  const reading = (async () => {
    for await (const item of open(stop.signal)) items.push(item);
  })();
  reading.catch(() => {});
  return {
    items,
    async [Symbol.asyncDispose]() {
      stop.abort();
      await reading;
    },
  };
}
