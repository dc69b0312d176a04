/**
 * Publishes the outbox of a Durable Object from its alarm: events for later, and those whose request has died.
 *
 * @module
 */

import type { EdgeCore } from "../../runtime/edge/core.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { Relay } from "../outbox/relay.ts";
import type { Kv, KvStep } from "../store/kv.ts";
import { KvOutbox } from "../outbox/kv_outbox.ts";
import { OUTBOX } from "../outbox/outbox_entries.ts";
import type { ObjectSql } from "./object_sql.ts";

/** How long the request that has written an event gets to publish it, and the pause after a failure, in ms. */
const GRACE = 3_000;

const ownContext: Resource<ResourceContext> = { name: "outbox alarm", open: (context) => context };

/** Returns when the outbox must be looked at after a step, in ms since the epoch; `Infinity`: it is not concerned. */
export function outboxTimeOf({ key, value }: KvStep, now: number): number {
  if (!value) return Infinity;
  if (key.startsWith(OUTBOX.due)) return Number(key.split("/", 3)[2]) || now;
  return key.startsWith(OUTBOX.lanes) || key.startsWith(OUTBOX.shared) ? now + GRACE : Infinity;
}

/** Whether an object has events in its outbox. */
export function hasOutbox(sql: ObjectSql): boolean {
  return [OUTBOX.shared, OUTBOX.lanes, OUTBOX.due].some((prefix) =>
    sql.list({ prefix, limit: 1 }).entries.length > 0
  );
}

/** Publishes the events that are due, for a few seconds. Returns when to go on, in ms since the epoch. */
export function relayOutbox(kv: Kv, core: EdgeCore, waitUntil: WaitUntil): Promise<number> {
  const { codecs, system: { clock } } = core.parts;
  const visit = core.visit(waitUntil);
  return visit.during(async () => {
    const context = visit.mesh.use(ownContext);
    await using outbox = new KvOutbox(() => Promise.resolve(kv), clock);
    await new Relay(outbox, { codecs, context })[Symbol.asyncDispose]();
    const { lanes, next } = await outbox.look(context.brokerName());
    return Math.min(next, lanes.length > 0 ? clock.wall() + GRACE : Infinity);
  });
}
