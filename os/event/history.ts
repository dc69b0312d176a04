/**
 * The resource `eventHistory`, which uses the broker directly or calls the service `muon.event`. This file is separate
 * from that service, so that programs do not load the code that delivers events to the edge.
 *
 * @module
 */

import { withTrackedCalls } from "../../runtime/client/detachment.ts";
import type { EventPublishOutput, OsBroker } from "../../edge/bridge/wire.ts";
import type { Client, Receipt } from "../../runtime/base/model/call.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { osCredentials } from "../auth/credentials.ts";
import { ANY_TEXT, fields, listOf, TEXT } from "../shared/fields.ts";
import { clientOf, defineService, untilCanceled, usesService } from "../shared/service.ts";
import { BrokerHistory, EVENT_FILTER, EVENT_KEY, EVENT_QUERY, NEW_EVENT } from "./broker_history.ts";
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
import {
  MESSAGE_NAME,
  type MessageName,
  RAW_MESSAGE,
  type RawMessage,
} from "../../edge/bridge/raw_messages.ts";

type EdgeSubscriptions = { readonly service: string; readonly subscriptions: readonly string[] };

/** The methods of the service `muon.event`. */
export interface EventMethods {
  /** As {@link EventHistory.create}. The event belongs to the trace of the call. */
  create(event: NewEvent, ctx: Context): Promise<Receipt>;
  /** As {@link EventHistory.read}. */
  read(key: EventKey, ctx: Context): Promise<{ readonly record?: EventRecord | undefined }>;
  /** As {@link EventHistory.search}. */
  search(query: EventQuery | EventSetQuery, ctx: Context): AsyncIterable<EventRecord>;
  /** As {@link EventHistory.stream}. */
  stream(filter: EventFilter | EventSetFilter, ctx: Context): AsyncIterable<EventRecord>;
  /** Returns the name and the abilities of the service's broker. */
  abilities(input: void, ctx: Context): OsBroker;
  /** Waits until `muon.event` consumes the queues of a service on the edge. If that fails, `problem` says why. */
  joined(input: EdgeSubscriptions, ctx: Context): Promise<{ readonly problem: string | undefined }>;
  /** Publishes an event that is already encoded, without changing its body. */
  publish(message: RawMessage, ctx: Context): Promise<EventPublishOutput>;
  /** Deletes a delayed event that is not due yet. */
  cancel(name: MessageName, ctx: Context): Promise<{ readonly canceled: boolean }>;
}

/** The definition of the service `muon.event` as its clients need it, without the service's resources. */
export const eventContract: ServiceDefinition<EventMethods> = defineService<EventMethods>("muon.event", {
  endpoints: {
    create: { input: NEW_EVENT, readOnly: false },
    read: { input: EVENT_KEY, timeout: 30_000 },
    search: { kind: "server", input: EVENT_QUERY, timeout: 30_000 },
    stream: { kind: "server", input: EVENT_FILTER, timeout: Infinity },
    abilities: {},
    joined: { input: fields<EdgeSubscriptions>({ service: TEXT, subscriptions: listOf(ANY_TEXT, 1_000) }) },
    publish: { input: RAW_MESSAGE, readOnly: false },
    cancel: { input: MESSAGE_NAME, readOnly: false },
  },
});

const wallClock: Resource<Pick<Clock, "wall">> = {
  name: "clock",
  open: ({ system: { clock } }) => ({ wall: () => clock.wall() }),
};

/** Returns an event history that uses this process's broker, and publishes within the given call. */
export function historyOf(ctx: Context): BrokerHistory {
  return new BrokerHistory(ctx, ctx.use(wallClock));
}

function remoteHistory(client: Client<EventMethods>): EventHistory {
  return {
    create: (event) => client.create(event),
    read: async (key, { signal } = {}) => (await client.read(key, { signal })).record ?? undefined,
    search: (query, { signal } = {}) => untilCanceled(signal, (options) => client.search(query, options)),
    stream: (filter, { signal } = {}) => untilCanceled(signal, (options) => client.stream(filter, options)),
  };
}

/**
 * The resource for finding the events that the broker stores. With `MUON_OS_SERVICES=event`, it calls the service
 * `muon.event`, which uses its own broker.
 *
 * @example
 * ```ts
 * for await (const { event } of ctx.use(eventHistory).search({ topic: "order.placed", root: traceId })) console.log(event);
 * ```
 */
export const eventHistory: Resource<EventHistory> = {
  name: "event history",
  open: (context) =>
    usesService(context, "event")
      ? remoteHistory(clientOf(context, eventContract))
      : new BrokerHistory(context.caller, context.system.clock),
  // Bind the history to the call, so that the events that a handler creates belong to the handler's trace.
  bind: (opened, ctx) =>
    opened instanceof BrokerHistory ? withTrackedCalls(historyOf(ctx), ctx) : withTrackedCalls(
      remoteHistory(ctx.client(eventContract, { credentials: ctx.use(osCredentials) })),
      ctx,
    ),
};
