/**
 * Publishes the outbox of a Durable Object from its alarm: events for later, and those whose request has died.
 *
 * @module
 */

import type { EdgeCore } from "../../runtime/edge/core.ts";
import type { WaitUntil } from "../../runtime/edge/visit.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { Relay } from "../outbox/relay/relay.ts";
import type { Kv, KvStep } from "../store/kv.ts";
import { KvOutbox } from "../outbox/kv_outbox.ts";
import { OUTBOX } from "../outbox/outbox_entries.ts";
import type { OutboxEntry, PageOptions, Relayed } from "../outbox/outbox_store.ts";
import type { ObjectSql } from "./object_sql.ts";
import { pauseAfter } from "./pauses.ts";

/** How long the request that has written an event gets to publish it, in ms. */
const GRACE = 3_000;
/** The prefixes of the events that wait to be published. */
const LANES: readonly string[] = [OUTBOX.shared, OUTBOX.lanes];

const ownContext: Resource<ResourceContext> = { name: "outbox alarm", open: (context) => context };

/** Returns when the outbox must be looked at after a step, in ms since the epoch; `Infinity`: it is not concerned. */
export function outboxTimeOf({ key, value }: KvStep, now: number): number {
  if (!value) return Infinity;
  if (key.startsWith(OUTBOX.due)) return Number(key.split("/", 3)[2]) || now;
  return isInLane(key) ? now + GRACE : Infinity;
}

function isInLane(key: string): boolean {
  return LANES.some((prefix) => key.startsWith(prefix));
}

/** What the alarm needs to publish events. */
export interface RelayOptions {
  /** The entries of the object itself. */
  readonly kv: Kv;
  /** Starts the services of the Worker. */
  readonly start: () => Promise<EdgeCore>;
  /** Keeps the object running until the services have closed their resources. */
  readonly waitUntil: WaitUntil;
}

/** The outbox of one object. Times are in ms since the epoch. */
export class ObjectOutbox {
  readonly #sql: ObjectSql;
  readonly #clock: Clock;
  /** Until when each event is left to the request that has written it, by key. That request takes no lease. */
  readonly #reserved = new Map<string, number>();

  constructor(sql: ObjectSql, clock: Clock) {
    this.#sql = sql;
    this.#clock = clock;
  }

  /** Notes the events that a request has written or removed. */
  committed(steps: readonly KvStep[]): void {
    for (const { key, value } of steps) {
      if (value === null) this.#reserved.delete(key);
      else if (value !== undefined && isInLane(key)) this.#reserved.set(key, this.#clock.wall() + GRACE);
    }
  }

  /** Publishes the events that are due, for a few seconds. Returns when to go on. */
  async relay(options: RelayOptions): Promise<number> {
    const clock = this.#clock;
    for (const [key, until] of this.#reserved) if (until <= clock.wall()) this.#reserved.delete(key);
    const hasTimers = this.#sql.list({ prefix: OUTBOX.due, limit: 1 }).entries.length > 0;
    const next = hasTimers || this.#hasAbandoned() ? await this.#publish(options) : Infinity;
    return Math.min(next, this.#reserved.size > 0 ? clock.wall() + GRACE : Infinity);
  }

  #hasAbandoned(): boolean {
    for (const prefix of LANES) {
      for (const { key } of this.#sql.entries(prefix)) if (!this.#reserved.has(key)) return true;
    }
    return false;
  }

  async #publish({ kv, start, waitUntil }: RelayOptions): Promise<number> {
    const clock = this.#clock;
    const core = await start();
    const visit = core.visit(waitUntil);
    return await visit.during(async () => {
      const context = visit.mesh.use(ownContext);
      await using outbox = new AbandonedEvents(kv, clock, this.#reserved);
      await new Relay(outbox, { codecs: core.parts.codecs, context })[Symbol.asyncDispose]();
      const { lanes, next } = await outbox.look(context.brokerName());
      if (lanes.length === 0) return next;
      const { failingSince } = outbox;
      const pause = failingSince === undefined ? GRACE : pauseAfter(clock.wall() - failingSince);
      return Math.min(next, clock.wall() + pause);
    });
  }
}

/** An outbox without the events that requests are publishing. */
class AbandonedEvents extends KvOutbox {
  readonly #reserved: ReadonlyMap<string, number>;
  #oldestTime: number | undefined;
  #hasPublished = false;

  constructor(kv: Kv, clock: Clock, reserved: ReadonlyMap<string, number>) {
    super(() => Promise.resolve(kv), clock);
    this.#reserved = reserved;
  }

  /** The time of the oldest event, if the relay has read events and could publish none. */
  get failingSince(): number | undefined {
    return this.#hasPublished ? undefined : this.#oldestTime;
  }

  override async oldest(
    lane: string,
    skip: ReadonlySet<string>,
    page?: PageOptions,
  ): Promise<readonly OutboxEntry[]> {
    const entries = (await super.oldest(lane, skip, page)).filter(({ position }) =>
      !this.#reserved.has(position)
    );
    this.#oldestTime ??= entries[0]?.event?.time;
    return entries;
  }

  override settle(relayed: Relayed): Promise<void> {
    this.#hasPublished ||= relayed.published.length > 0;
    return super.settle(relayed);
  }

  /** Commits set the alarm. A watch would keep the object awake, and that time is billed. */
  override watch(): void {}
}
