/**
 * The service `muon.event`.
 *
 * @module
 */

import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { checkNotReserved } from "../auth/reserved_keys.ts";
import { untilStopped } from "../shared/service.ts";
import { edgePushes } from "../../edge/bridge/pushes.ts";
import { eventContract, type EventMethods, historyOf } from "./history.ts";
import { cancelRaw, describeBroker, publishRaw } from "../../edge/bridge/raw_messages.ts";
import { serviceChanges } from "./service_changes.ts";

/** Definition of the service `muon.event`. */
export const eventDefinition: ServiceDefinition<EventMethods> = {
  ...eventContract,
  uses: [serviceChanges, edgePushes],
};

/** Implements the service `muon.event` with the broker of its process. */
export const eventService: EventMethods = {
  create(event, ctx) {
    checkNotReserved(ctx, event.topic);
    return historyOf(ctx).create(event);
  },
  read: async (key, ctx) => ({ record: await historyOf(ctx).read(key, ctx) }),
  search: (query, ctx) => untilStopped(ctx, (signal) => historyOf(ctx).search(query, { signal })),
  stream: (filter, ctx) => untilStopped(ctx, (signal) => historyOf(ctx).stream(filter, { signal })),
  abilities: (_, ctx) => describeBroker(ctx),
  joined: async ({ service, subscriptions }, ctx) => ({
    problem: await ctx.use(edgePushes).joined(service, subscriptions, ctx.signal),
  }),
  publish: publishRaw,
  async cancel(name, ctx) {
    checkNotReserved(ctx, name.topic);
    return { canceled: await cancelRaw(name, ctx) };
  },
};
