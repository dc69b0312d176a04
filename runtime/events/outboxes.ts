/**
 * Tracks the outboxes that a process has open, for its metrics, its log and command-line tools.
 *
 * @module
 */

import type { ScheduledMessages } from "../broker/rules.ts";
import { MuonError } from "../base/model/errors.ts";
import { ownError } from "../base/model/own_errors.ts";
import { ANY_BROKER, type OutboxState, stuckSince } from "../base/model/event.ts";
import type { Resource, ResourceContext } from "../base/model/resource.ts";
import type { Timer } from "../base/system/clock.ts";
import type { DelayedEventSource } from "./internal/delayed_events.ts";

/**
 * When to check for events that no process publishes, in ms: `first` is the delay after the first outbox was opened,
 * and `every` is the interval from then on.
 */
const ORPHAN_CHECK_DELAYS = { first: 10_000, every: 300_000 };

/** An open outbox. */
export interface OpenOutbox extends Pick<OutboxState, "name" | "store">, ScheduledMessages {
  /**
   * Returns the reason why the outbox's relay has made no progress for a while, or `undefined` if the relay is not
   * stalled.
   */
  stalled(): string | undefined;
  /** Counts the events in the outbox. */
  backlog(): Promise<Pick<OutboxState, "lanes" | "refused" | "misdirected" | "stranded">>;
  /** Moves the events of one broker to another, and returns their number. */
  reassign(from: string, to: string): Promise<number>;
}

/** Deletes a timer in an outbox. Resolves to whether there was one, or to `undefined` if the outbox cannot hold timers. */
export type CancelTimer = (topic: string, id: string) => Promise<boolean | undefined>;

/** The registry of a process's open outboxes. */
export class Outboxes implements Disposable {
  readonly #context: ResourceContext;
  readonly #openOutboxes = new Set<OpenOutbox>();
  readonly #cancelFunctions = new Set<CancelTimer>();
  #timer: Timer | undefined;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  /** Registers an outbox. Disposing the result removes the outbox again. */
  add(outbox: OpenOutbox): Disposable {
    this.#openOutboxes.add(outbox);
    // Do not check for unpublished events on the edge, where each long request would read the whole outbox.
    if (this.#context.isolate === undefined) {
      this.#timer ??= this.#scheduleOrphanCheck(ORPHAN_CHECK_DELAYS.first);
    }
    return { [Symbol.dispose]: () => void this.#openOutboxes.delete(outbox) };
  }

  /**
   * Lets {@link Outboxes.cancel} reach an outbox, which need not be open yet. Disposing the result ends that.
   */
  addTimers(cancel: CancelTimer): Disposable {
    this.#cancelFunctions.add(cancel);
    return { [Symbol.dispose]: () => void this.#cancelFunctions.delete(cancel) };
  }

  /** Deletes a timer in all outboxes, and returns the result of each. */
  cancel(topic: string, id: string): readonly ReturnType<CancelTimer>[] {
    return Array.from(this.#cancelFunctions, (cancel) => cancel(topic, id));
  }

  /** The open outboxes, as sources of delayed events. */
  get keepers(): readonly DelayedEventSource[] {
    return Array.from(this.#openOutboxes, (outbox) => ({ name: `outbox ${outbox.name}`, messages: outbox }));
  }

  /**
   * For each outbox name, the reason why its relay has made no progress for a while, or `undefined` if the relay is not
   * stalled.
   */
  get stallReasonsByOutbox(): ReadonlyMap<string, string | undefined> {
    const stallReasonsByOutbox = new Map<string, string | undefined>();
    for (const { name, stalled } of this.#openOutboxes) {
      stallReasonsByOutbox.set(name, stallReasonsByOutbox.get(name) ?? stalled());
    }
    return stallReasonsByOutbox;
  }

  /** Counts the events of each outbox. The state of an outbox that cannot be read has a `problem`. */
  states(): Promise<readonly OutboxState[]> {
    return Promise.all(Array.from(this.#openOutboxes, async ({ name, store, backlog }) => ({
      name,
      ...store === undefined ? {} : { store },
      ...await backlog().catch((error): Omit<OutboxState, "name"> => ({
        lanes: [],
        refused: 0,
        problem: MuonError.from(error).detail,
      })),
    })));
  }

  /** Moves the events of one broker to another in all outboxes, and returns their number. */
  async reassign(from: string, to: string): Promise<number> {
    if (![from, to].every((name) => typeof name === "string" && /^[!#-[\]-~]{1,160}$/.test(name))) {
      throw ownError("invalid_argument", "Name two brokers, as muon events lists them");
    }
    let movedCount = 0;
    for (const outbox of this.#openOutboxes) movedCount += await outbox.reassign(from, to);
    return movedCount;
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
  }

  #scheduleOrphanCheck(ms: number): Timer {
    return this.#context.system.clock.after(ms, () => {
      this.#timer = this.#scheduleOrphanCheck(ORPHAN_CHECK_DELAYS.every);
      this.#warnOfOrphans().catch((error) =>
        this.#context.log.debug("the outboxes cannot be read", { error })
      );
    }, { routine: true });
  }

  async #warnOfOrphans(): Promise<void> {
    const { log, brokerName, system: { clock } } = this.#context;
    for (const { name, store = name, lanes, stranded = [] } of await this.states()) {
      for (const { table, events } of stranded) {
        log.warn("events wait in the outbox table of another schema, and no process publishes them", {
          outbox: store,
          table,
          events,
        });
      }
      for (const lane of lanes) {
        const { broker, waiting, scheduled } = lane;
        if (
          broker === ANY_BROKER || broker === brokerName() || stuckSince(lane, clock.wall()) === undefined
        ) continue;
        log.warn(
          "events in the outbox wait for another broker; start a process that uses it, or run muon events --reassign BROKER",
          { outbox: store, broker, events: waiting + scheduled },
        );
      }
    }
  }
}

/** The outboxes of a mesh or a service. */
export const outboxes: Resource<Outboxes> = { name: "outboxes", open: (context) => new Outboxes(context) };
