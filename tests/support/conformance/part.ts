/**
 * The types and helpers that the conformance suites `event`, `log`, `monitor`, `router` and `trace` share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Context, Service, ServiceDefinition, ServiceOptions } from "../../../mod.ts";

/** The implementation under test, and a system of services for it to work on. Disposing the harness stops everything. */
export interface PartHarness<T> extends AsyncDisposable {
  /** The implementation under test. */
  readonly part: T;
  /**
   * Starts a service with the same user, registry, broker and store as the implementation. The callback `add` first
   * adds the service's handlers.
   */
  start(add: (service: Service) => unknown, options?: ServiceOptions): Promise<Service>;
  /** Lets `ms` milliseconds pass, on a virtual clock or by waiting. */
  advance(ms: number): Promise<void>;
}

/** Options of the conformance suites for events, logs, monitors, routers and traces. */
export interface PartSuite<T> {
  /** Name of the implementation. */
  readonly name: string;
  /** Creates a harness without services, events or routes. */
  readonly create: () => Promise<PartHarness<T>>;
  /** The reason why the suite cannot run here, such as a server that is not installed. @default {false: the suite runs} */
  readonly skip?: string | false;
}

/** Returns a function that defines a test. Each test gets a new harness. */
export function testDefinerOf<T>(
  kind: string,
  { name, create, skip = false }: PartSuite<T>,
): (title: string, body: (harness: PartHarness<T>) => Promise<void>) => void {
  return (title, body) =>
    void test(`${kind} ${name}: ${title}`, { skip }, async () => {
      await using harness = await create();
      await body(harness);
    });
}

/** Advances the time until a condition holds. Fails after a minute. */
export async function eventually(
  time: { advance(ms: number): Promise<void> },
  condition: () => unknown,
): Promise<void> {
  for (let waitedMs = 0; !await condition(); waitedMs += 50) {
    assert.ok(waitedMs < 60_000, `never true: ${condition}`);
    await time.advance(50);
  }
}

/** Returns a callback for {@link PartHarness.start} that adds a service with a single endpoint, `Test.Run`. */
export function testServiceOf(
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

/** Registers a dead node with the id `<service>-dead`. No such service listens at its address. */
export function registerDeadNode(
  { registry }: Pick<Service, "registry">,
  service: string,
  address = "127.0.0.1:1",
): Promise<void> {
  const node = { id: `${service}-dead`, address, metadata: { server: "muon", muon: "muon.v1" } };
  return registry.register({ name: service, version: "0", metadata: {}, endpoints: [], nodes: [node] }, {
    ttl: 3_600_000,
  });
}

/** Returns call options that put the call in a trace whose id is `digit` repeated 32 times. */
export function inTrace(
  digit: string,
  { sampled = true } = {},
): { readonly metadata: Record<string, string> } {
  return { metadata: { traceparent: `00-${digit.repeat(32)}-${"1".repeat(16)}-0${sampled ? 1 : 0}` } };
}

/**
 * Collects the items of an endless stream. Disposing the result aborts the stream's signal, which must end the stream
 * without an error.
 */
export function collectStream<T>(
  open: (signal: AbortSignal) => AsyncIterable<T>,
): AsyncDisposable & { readonly items: readonly T[] } {
  const stop = new AbortController();
  const items: T[] = [];
  const readPromise = (async () => {
    for await (const item of open(stop.signal)) items.push(item);
  })();
  readPromise.catch(() => {});
  return {
    items,
    async [Symbol.asyncDispose]() {
      stop.abort();
      await readPromise;
    },
  };
}
