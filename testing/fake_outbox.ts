/**
 * An outbox for tests without a database. This layer of muon may not import the type `Outbox`, so fakes_test.ts checks
 * that the two types are compatible.
 *
 * @module
 */

import type { PublishOptions } from "../runtime/base/model/call.ts";
import { valueText } from "../runtime/base/model/errors.ts";
import { checkNames } from "../runtime/base/model/policy.ts";
import { type FakeEvent, FakeEvents, type TopicOrName } from "./fake_events.ts";

type SyncOrAsyncResult<T, Sync extends boolean> = Sync extends true ? T : Promise<T>;

/** An `Outbox` that records its events. It ignores transactions, so a rollback undoes nothing. */
export interface FakeOutbox<Sync extends boolean = false> {
  /** The recorded events, oldest first. Events that were canceled or replaced are left out. */
  readonly published: readonly FakeEvent[];
  /** Records an event, and returns its id. */
  publish(
    transaction: unknown,
    topic: TopicOrName,
    event: unknown,
    options?: PublishOptions,
  ): SyncOrAsyncResult<string, Sync>;
  /** Calls `publish` for each event, even if a test has replaced `publish`. */
  publishAll(
    transaction: unknown,
    events: readonly {
      readonly topic: TopicOrName;
      readonly event: unknown;
      readonly options?: PublishOptions;
    }[],
  ): SyncOrAsyncResult<string[], Sync>;
  /** Removes an event that has `delay` or `at`. Returns whether there was such an event. */
  cancelEvent(transaction: unknown, topic: TopicOrName, id: string): SyncOrAsyncResult<boolean, Sync>;
  /**
   * Returns `true` only the first time for each key of a scope. All calls without a key count as deliveries of the same
   * event.
   */
  first(
    transaction: unknown,
    options?: { readonly key: string; readonly scope: string; readonly adopt?: boolean | undefined },
  ): SyncOrAsyncResult<boolean, Sync>;
}

/**
 * Creates an outbox that records its events.
 *
 * @param options With `sync: true`, the methods return their results without a promise, as on SQLite. The default is
 *   `false`.
 * @throws {TypeError} If an option is unknown.
 *
 * @example
 * ```ts
 * const events = fakeOutbox();
 * await placeOrder(tx, events);
 * events.published; // [{ topic: "order.placed", event: { item: "tea" }, id: "event-1" }]
 * ```
 */
export function fakeOutbox<Sync extends boolean = false>(
  options?: { readonly sync: Sync },
): FakeOutbox<NoInfer<Sync>>;
export function fakeOutbox(options: { readonly sync?: boolean } = {}): FakeOutbox<boolean> {
  checkNames(options, { names: ["sync"], of: "fakeOutbox" });
  const toResult = <T>(value: T): T | Promise<T> => options.sync ? value : Promise.resolve(value);
  const events = new FakeEvents();
  const handledKeys = new Set<string>();
  return {
    published: events.published,
    publish: (_, topic, event, publishOptions) => toResult(events.add(topic, event, publishOptions)),
    publishAll(transaction, eventsToPublish) {
      const ids = eventsToPublish.map(({ topic, event, options: publishOptions }) =>
        this.publish(transaction, topic, event, publishOptions)
      );
      return options.sync ? ids as string[] : Promise.all(ids);
    },
    cancelEvent: (_, topic, id) => toResult(events.cancel(topic, id)),
    first(_, ...args) {
      const recordKey = args.length === 0 ? "the event" : recordKeyOf(args[0]);
      const isFirst = !handledKeys.has(recordKey);
      handledKeys.add(recordKey);
      return toResult(isFirst);
    },
  };
}

/**
 * Returns the string under which a key and its scope are recorded. It rejects an invalid key, because otherwise all
 * keys that are `undefined` by mistake would count as repeats of each other.
 */
function recordKeyOf(options: Parameters<FakeOutbox["first"]>[1]): string {
  return JSON.stringify((["key", "scope"] as const).map((name) => {
    const value = options?.[name];
    if (typeof value === "string" && value !== "") return value;
    throw new TypeError(
      `first: ${name} must be a text that is not empty: current value is ${valueText(value)}`,
    );
  }));
}
