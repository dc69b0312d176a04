/**
 * Implements the event history with the broker of this process.
 *
 * @module
 */

import type { Receipt } from "../../runtime/base/model/call.ts";
import type { Caller } from "../../runtime/base/model/context.ts";
import { checkTopicName, isPattern } from "../../runtime/base/model/definition.ts";
import { isOfCall, MuonError } from "../../runtime/base/model/errors.ts";
import type { ReadFrom } from "../../runtime/base/model/event.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { traceIdOf, TRACEPARENT } from "../../runtime/base/model/trace.ts";
import { withoutCredentials } from "../../runtime/events/credentials.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import {
  checked,
  fields,
  listOf,
  matching,
  numberIn,
  optional,
  STRING_MAP,
  TEXT,
  textFor,
  TRACE_ID,
} from "../shared/fields.ts";
import type {
  EventFilter,
  EventHistory,
  EventKey,
  EventQuery,
  EventRecord,
  EventSetFilter,
  EventSetQuery,
  NewEvent,
} from "./event.ts";
import { readTopicSet } from "./topic_set.ts";

const topic = textFor((name) => {
  checkTopicName(name);
  if (isPattern(name)) throw new TypeError("a pattern");
}, "the name of one topic");
const timeSchema = optional(numberIn(0));
const positionSchema = matching(/^\P{Cc}{1,65536}$/u, "the position of an event");
const filterFields = {
  topic: optional(topic),
  topics: optional(listOf(topic, 32)),
  after: optional(positionSchema),
  since: timeSchema,
  root: optional(TRACE_ID),
};

/** Schema of a {@link NewEvent}. */
export const NEW_EVENT: StandardSchemaV1<NewEvent> = fields<NewEvent>({
  topic,
  event: { expected: "set", json: {}, accepts: (event) => event !== undefined },
  id: optional(TEXT),
  key: optional(TEXT),
  metadata: optional(STRING_MAP),
});
/** Schema of an {@link EventKey}. */
export const EVENT_KEY: StandardSchemaV1<EventKey> = fields<EventKey>({ topic, id: TEXT, since: timeSchema });
/** Schema of an {@link EventFilter} or {@link EventSetFilter}. */
export const EVENT_FILTER: StandardSchemaV1<EventFilter | EventSetFilter> = fields<
  EventFilter & EventSetFilter
>(filterFields);
/** Schema of an {@link EventQuery} or {@link EventSetQuery}. */
export const EVENT_QUERY: StandardSchemaV1<EventQuery | EventSetQuery> = fields<EventQuery & EventSetQuery>({
  ...filterFields,
  until: timeSchema,
  limit: optional(numberIn(1)),
});

/** Implements {@link EventHistory} with `publish` and `read`. */
export class BrokerHistory implements EventHistory {
  readonly #caller: Pick<Caller, "publish" | "read">;
  readonly #clock: Pick<Clock, "wall">;

  constructor(caller: Pick<Caller, "publish" | "read">, clock: Pick<Clock, "wall">) {
    this.#caller = caller;
    this.#clock = clock;
  }

  async create(input: NewEvent): Promise<Receipt> {
    const { topic, event, ...options } = checked(NEW_EVENT, input, "event");
    return await this.#caller.publish(topic, event, options).catch((error) =>
      Promise.reject(toCallerError(error))
    );
  }

  async read(
    key: EventKey,
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<EventRecord | undefined> {
    checkOptionNames(options, { names: ["signal"], of: "eventHistory.read" });
    const { signal } = options;
    const { id, ...filter } = checked(EVENT_KEY, key, "key");
    for await (const record of this.#scanEvents(filter, { follow: false, signal })) {
      if (record.id === id || record.uniqueId === id) return record;
    }
    signal?.throwIfAborted();
    return undefined;
  }

  async *search(
    query: EventQuery | EventSetQuery,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<EventRecord, void> {
    checkOptionNames(options, { names: ["signal"], of: "eventHistory.search" });
    const { signal } = options;
    const { limit = Infinity, ...filter } = checked(EVENT_QUERY, query, "query");
    let count = 0;
    for await (const record of this.#findEvents(filter, { follow: false, signal })) {
      yield record;
      if (++count >= limit) return;
    }
  }

  async *stream(
    filter: EventFilter | EventSetFilter,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<EventRecord, void> {
    checkOptionNames(options, { names: ["signal"], of: "eventHistory.stream" });
    const { signal } = options;
    yield* this.#findEvents(checked(EVENT_FILTER, filter, "filter"), { follow: true, signal });
  }

  #findEvents(
    query: EventQuery | EventSetQuery,
    options: { readonly follow: boolean; readonly signal: AbortSignal | undefined },
  ): AsyncIterable<EventRecord> {
    if ("topic" in query && !("topics" in query)) return this.#scanEvents(query, options);
    if ("topic" in query || !query.topics?.length) {
      throw new MuonError("invalid_argument", "Set either topic, or topics with at least one name", {
        id: "muon.event",
      });
    }
    return readTopicSet(query, {
      ...options,
      now: this.#clock.wall(),
      read: (topicQuery, readOptions) => this.#scanEvents(topicQuery, readOptions),
    });
  }

  async *#scanEvents(
    query: EventQuery,
    options: { readonly follow: boolean; readonly signal: AbortSignal | undefined },
  ): AsyncGenerator<EventRecord, void> {
    const { topic, since = 0, until = Infinity, root: wantedRoot } = query;
    const startPosition = startOf(query, options.follow);
    try {
      for await (
        const { key, metadata, ...stored } of this.#caller.read(topic, {
          from: startPosition,
          until,
          ...options,
        })
      ) {
        const traceId = traceIdOf(metadata.get(TRACEPARENT));
        if (stored.time < since || (wantedRoot !== undefined && traceId !== wantedRoot)) continue;
        yield {
          ...stored,
          ...(traceId === undefined ? {} : { root: traceId }),
          ...(key === undefined ? {} : { key }),
          // Remove credentials, because some may have been stored: by publishers that keep credentials, or by other
          // programs.
          metadata: withoutCredentials(metadata).toJSON(),
        };
      }
    } catch (error) {
      throw toCallerError(error);
    }
  }
}

function startOf({ after, since }: EventFilter, follow: boolean): ReadFrom {
  if (after !== undefined) return { after };
  if (since === undefined) return follow ? "new" : "first";
  return since === 0 ? "first" : { time: since };
}

/**
 * Converts an error about a wrong id, position or metadata key into `invalid_argument`. It is the caller's mistake, and
 * must not reach the caller as `internal`.
 */
function toCallerError(cause: unknown): unknown {
  if (cause instanceof TypeError || cause instanceof RangeError) {
    return new MuonError("invalid_argument", cause.message, { id: "muon.event", cause });
  }
  return isOfCall(cause) && cause.status === "invalid_argument"
    ? new MuonError(cause.status, cause.detail, { id: "muon.event", cause })
    : cause;
}
