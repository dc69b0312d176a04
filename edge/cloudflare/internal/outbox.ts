/**
 * Publishes the outbox of a Durable Object from the object's alarm. The alarm handles delayed events, and events whose
 * request ended before it had published them.
 *
 * @module
 */

import type { EdgeCore } from "../../core/core.ts";
import type { WaitUntil } from "../../core/invocation.ts";
import type { Resource, ResourceContext } from "../../../runtime/base/model/resource.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { Relay } from "../../../os/outbox/relay/relay.ts";
import type { Kv, KvStep } from "../../../os/store/kv.ts";
import { KvOutbox } from "../../../os/outbox/kv_outbox.ts";
import { OUTBOX_PREFIXES } from "../../../os/outbox/outbox_entries.ts";
import type { BatchOutcome, OutboxEntry, PageOptions } from "../../../os/outbox/outbox_store.ts";
import type { ObjectSql } from "./object_sql.ts";
import { retryDelayAfter } from "./retry_delays.ts";

/** How long the request that wrote an event has to publish it before the alarm takes over, in ms. */
const PUBLISH_GRACE_PERIOD = 3_000;
/** The key prefixes of the events that wait to be published. */
const LANE_PREFIXES: readonly string[] = [OUTBOX_PREFIXES.shared, OUTBOX_PREFIXES.lanes];

const contextResource: Resource<ResourceContext> = { name: "outbox alarm", open: (context) => context };

/**
 * Returns when the alarm must check the outbox because of a commit step, in ms since the epoch. Returns `Infinity` if
 * the step adds nothing to the outbox.
 */
export function outboxAlarmTimeOf({ key, value }: KvStep, now: number): number {
  if (!value) return Infinity;
  if (key.startsWith(OUTBOX_PREFIXES.due)) return Number(key.split("/", 3)[2]) || now;
  return isInLane(key) ? now + PUBLISH_GRACE_PERIOD : Infinity;
}

function isInLane(key: string): boolean {
  return LANE_PREFIXES.some((prefix) => key.startsWith(prefix));
}

/** What the alarm needs to publish events. */
export interface AlarmRelayOptions {
  /** The Durable Object's own store. */
  readonly kv: Kv;
  /** Starts the services of the Worker. */
  readonly start: () => Promise<EdgeCore>;
  /** Keeps the object running until the services have closed their resources. */
  readonly waitUntil: WaitUntil;
}

/** The outbox of one Durable Object. Times are in ms since the epoch. */
export class ObjectOutbox {
  readonly #sql: ObjectSql;
  readonly #clock: Clock;
  /**
   * For each event key, the time until which only the request that wrote the event may publish it. This reservation is
   * needed because the request takes no lease.
   */
  readonly #reservedUntil = new Map<string, number>();

  constructor(sql: ObjectSql, clock: Clock) {
    this.#sql = sql;
    this.#clock = clock;
  }

  /** Reserves the events that a request's commit has written, and ends the reservation of those that it has deleted. */
  onCommitted(steps: readonly KvStep[]): void {
    for (const { key, value } of steps) {
      if (value === null) this.#reservedUntil.delete(key);
      else if (value !== undefined && isInLane(key)) {
        this.#reservedUntil.set(key, this.#clock.wall() + PUBLISH_GRACE_PERIOD);
      }
    }
  }

  /** Publishes due events for up to a few seconds. Returns when the alarm should call this method again. */
  async relay(options: AlarmRelayOptions): Promise<number> {
    const clock = this.#clock;
    for (const [key, until] of this.#reservedUntil) {
      if (until <= clock.wall()) this.#reservedUntil.delete(key);
    }
    const hasDelayedEvents = this.#sql.list({ prefix: OUTBOX_PREFIXES.due, limit: 1 }).entries.length > 0;
    const nextRelayAt = hasDelayedEvents || this.#hasAbandonedEvents()
      ? await this.#publishDueEvents(options)
      : Infinity;
    return Math.min(
      nextRelayAt,
      this.#reservedUntil.size > 0 ? clock.wall() + PUBLISH_GRACE_PERIOD : Infinity,
    );
  }

  #hasAbandonedEvents(): boolean {
    for (const prefix of LANE_PREFIXES) {
      for (const { key } of this.#sql.entries(prefix)) if (!this.#reservedUntil.has(key)) return true;
    }
    return false;
  }

  async #publishDueEvents({ kv, start, waitUntil }: AlarmRelayOptions): Promise<number> {
    const clock = this.#clock;
    const core = await start();
    const invocation = core.visit(waitUntil);
    return await invocation.keepOpenDuring(async () => {
      const context = invocation.mesh.use(contextResource);
      await using outbox = new AbandonedEvents(kv, clock, this.#reservedUntil);
      await new Relay(outbox, { codecs: core.parts.codecs, context })[Symbol.asyncDispose]();
      const { lanes, next } = await outbox.look(context.brokerName());
      if (lanes.length === 0) return next;
      const { failingSince } = outbox;
      const retryDelay = failingSince === undefined
        ? PUBLISH_GRACE_PERIOD
        : retryDelayAfter(clock.wall() - failingSince);
      return Math.min(next, clock.wall() + retryDelay);
    });
  }
}

/** A view of the outbox that hides the events that requests are still publishing. */
class AbandonedEvents extends KvOutbox {
  readonly #reservedUntil: ReadonlyMap<string, number>;
  #oldestTime: number | undefined;
  #hasPublished = false;

  constructor(kv: Kv, clock: Clock, reservedUntil: ReadonlyMap<string, number>) {
    super(() => Promise.resolve(kv), clock);
    this.#reservedUntil = reservedUntil;
  }

  /** The time of the oldest event, if the relay has read events but could not publish any. */
  get failingSince(): number | undefined {
    return this.#hasPublished ? undefined : this.#oldestTime;
  }

  override async oldest(
    lane: string,
    skip: ReadonlySet<string>,
    page?: PageOptions,
  ): Promise<readonly OutboxEntry[]> {
    const entries = (await super.oldest(lane, skip, page)).filter(({ position }) =>
      !this.#reservedUntil.has(position)
    );
    this.#oldestTime ??= entries[0]?.event?.time;
    return entries;
  }

  override settle(relayed: BatchOutcome): Promise<void> {
    this.#hasPublished ||= relayed.published.length > 0;
    return super.settle(relayed);
  }

  /**
   * Does nothing, because commits set the alarm instead. A watch would keep the object awake, and Cloudflare bills that
   * time.
   */
  override watch(): void {}
}
