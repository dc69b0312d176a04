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
import type { FindTimer } from "./internal/timers.ts";

export { type FindTimerOptions, type TimerEntry, withdrawInBroker } from "./internal/timers.ts";

/**
 * When to check for events that no process publishes, in ms: `first` is the delay after the first outbox was opened,
 * and `every` is the interval from then on.
 */
const ORPHAN_CHECK_DELAYS = { first: 10_000, every: 300_000 };

/** For how many topics a process remembers the home of their timers. The limit is for topics that have an id in their name. */
const MAX_TIMER_HOMES = 10_000;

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

/** A store or a database in which writes set timers. */
export interface TimerHome {
  /** What two homes share if they are the same. */
  readonly identity: unknown;
  /** Its name in an error message. */
  readonly name: string;
}

/** The registry of a process's open outboxes. */
export class Outboxes implements Disposable {
  readonly #context: ResourceContext;
  readonly #openOutboxes = new Set<OpenOutbox>();
  readonly #timerFinders = new Set<FindTimer>();
  readonly #timerHomesByTopic = new Map<string, TimerHome>();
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

  /** Lets {@link Outboxes.findTimer} reach an outbox, which need not be open yet. Disposing the result ends that. */
  addTimers(find: FindTimer): Disposable {
    this.#timerFinders.add(find);
    return { [Symbol.dispose]: () => void this.#timerFinders.delete(find) };
  }

  /** Returns the entries of a timer in all outboxes, or `undefined` if none of them can hold timers. */
  async findTimer(...args: Parameters<FindTimer>): ReturnType<FindTimer> {
    const results = await Promise.all(Array.from(this.#timerFinders, (find) => find(...args)));
    return results.some(Boolean) ? results.flatMap((entries) => entries ?? []) : undefined;
  }

  /**
   * Records where the writes of this process set the timers of a topic.
   *
   * @throws {TypeError} If they have set one elsewhere, because neither write would replace the timer of the other.
   */
  claimTimers(topic: string, home: TimerHome): void {
    const firstHome = this.#timerHomesByTopic.get(topic);
    if (firstHome === undefined) {
      if (this.#timerHomesByTopic.size < MAX_TIMER_HOMES) this.#timerHomesByTopic.set(topic, home);
    } else if (firstHome.identity !== home.identity) {
      throw new TypeError(
        `The timers of "${topic}" are in ${firstHome.name}, so a timer in ${home.name} would not replace them. Set all ` +
          "timers of a topic in one store or outbox, or with publish",
      );
    }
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
