/**
 * The interface between a relay and the storage in which an outbox keeps its events.
 *
 * Each event waits in the lane of one broker: the broker of the process that wrote the event. One process at a time
 * holds the lease of a lane, and publishes its events in order. Each relay begins with the oldest remaining event, so
 * an event's first publication keeps the order even without a lease. A relay that has lost its lease may still have a copy on
 * its way, which only the broker can drop: see `deduplicationId`.
 *
 * @module
 */

import type { ScheduledMessages } from "../../runtime/broker/rules.ts";
import type { LaneState, OutboxState } from "../../runtime/base/model/event.ts";
import type { WaitingEvent } from "./waiting_event.ts";

/** The number of events that are read at a time, unless the store and the broker can handle more. */
export const OUTBOX_BATCH_SIZE = 100;
/**
 * The shortest duration of a lease, in ms. A process that died or froze keeps other processes from publishing for this
 * long.
 */
export const MIN_LEASE_DURATION = 2_000;
/** The longest duration of a lease, in ms. It is reached in a pool where statements wait very long for a connection. */
export const MAX_LEASE_DURATION = 60_000;

/**
 * Returns how long a lease must last, in ms. `wait` is the time that one statement can take, and so the time that
 * taking or renewing the lease can take.
 */
export function leaseDurationFor(wait: number = 0): number {
  return Math.min(MAX_LEASE_DURATION, MIN_LEASE_DURATION + Math.ceil(3 * wait));
}

/** An entry of a lane. */
export interface OutboxEntry {
  /** The entry's location in the store: its key, or its row's position. */
  readonly position: string;
  /** A number that increases in the order in which entries were written, across all lanes. */
  readonly order: number;
  /** The entry's event, or `undefined` if the entry is damaged. */
  readonly event: WaitingEvent | undefined;
  /**
   * Whether the page was cut off after this entry, because the entries up to here are large. The lane has more entries.
   * @default {false}
   */
  readonly endsPage?: boolean;
  /**
   * Whether the entry must wait for an earlier event with the same key in the lane of a service. All later entries of
   * the page must wait, too. @default {false}
   */
  readonly waits?: boolean;
  /** The lane whose lease lets a relay publish the entry. The relay adds it. */
  lane?: string;
}

/** The outcome of publishing a batch of entries. */
export interface BatchOutcome {
  /** The entries that were published. The store deletes them. */
  readonly published: OutboxEntry[];
  /**
   * The entries that this process can never publish, each with the reason. The store moves them out of this process's
   * lanes.
   */
  readonly refused: Map<OutboxEntry, EntryRefusal>;
  /** The entries that are delayed events. The store moves them out of the lane until they are due. */
  readonly postponed: OutboxEntry[];
}

/** Why an entry cannot be published, and where it goes instead. */
export interface EntryRefusal {
  /** The reason, as text for operators. */
  readonly reason: string;
  /**
   * The service that wrote the event, whose own limits may allow it to be published. Later events with the same key
   * wait until that service has published the event.
   *
   * @default {no process can publish the event}
   */
  readonly leftTo?: TargetService | undefined;
  /**
   * The event's broker, if the queues of its topic are only on other brokers. The event is published again when it is
   * reassigned. @default {the refusal has another reason}
   */
  readonly wrongBroker?: string | undefined;
}

/** The service for which an event is left when another service cannot publish it. */
export interface TargetService {
  /** The service that has written the event. */
  readonly service: string;
  /** The name of the event's broker. */
  readonly broker: string;
}

/** Options of {@link RelaySource.look}. */
export interface LookOptions {
  /** Whether a lane may count as empty if it has only rows that withdraw timers. @default {false} */
  readonly skipsWithdrawals?: boolean;
}

/** The result of {@link RelaySource.look}. */
export interface OutboxPollResult {
  /** The lanes that have events for the broker. */
  readonly lanes: readonly string[];
  /** When the next delayed event is due, in ms since the epoch. */
  readonly next: number;
  /**
   * Whether this poll has moved due timers into the lanes of other relays, and the next poll would move more.
   * @default {false}
   */
  readonly hasMoreDue?: boolean;
  /** Whether nothing has happened for a while, so that the relay may poll less often. @default {false} */
  readonly isQuiet?: boolean;
}

/**
 * Describes the topics of the brokers whose events a read leaves out. The topics cannot be listed one by one, because
 * there are too many if a topic name contains an id.
 */
export interface SkippedBrokers {
  /** Whether a topic belongs to one of the skipped brokers. */
  has(topic: string): boolean;
  /**
   * The external topics and topic patterns of the skipped brokers, for use in a database query. No pattern applies to
   * topics under `muon.>`.
   */
  readonly patterns: readonly string[];
  /**
   * Whether `patterns` describes the brokers that are not skipped instead. That is the case if the process's own broker
   * is skipped.
   */
  readonly isInverted: boolean;
}

/** Entries of one broker that have waited so long for events of other brokers that they may overtake those events. */
export interface OverdueEntries {
  /** The entries that have waited long enough. */
  readonly entries: readonly OutboxEntry[];
  /** The other brokers, whose events the entries may overtake. */
  readonly skippedBrokers: SkippedBrokers;
}

/** Options of {@link RelaySource.oldest}. */
export interface PageOptions {
  /** The maximum number of entries to return. */
  readonly limit: number;
  /**
   * Entries to leave out, because they are being published. They are passed only to a store with a connection pool.
   * Reading after a given position would not work instead, because a transaction with an earlier position may commit at
   * any time.
   *
   * @default {none}
   */
  readonly except?: readonly OutboxEntry[] | undefined;
  /** The brokers whose events are left out. @default {none} */
  readonly skippedBrokers?: SkippedBrokers | undefined;
  /**
   * Whether the relay may leave some of the returned entries unpublished in their lane. The store must then make sure
   * that those entries do not hide newer entries. @default {false}
   */
  readonly holdsBack?: boolean | undefined;
  /**
   * Called with the entries that wait for earlier events with the same key in other lanes. Returns the entries that
   * have waited long enough, with the brokers whose events they may overtake.
   *
   * @default {the entries wait for the earlier events of all brokers}
   */
  readonly findOverdue?: ((waiting: readonly OutboxEntry[]) => readonly OverdueEntries[]) | undefined;
}

/** The storage from which a relay reads its events. */
export interface RelaySource {
  /**
   * How long a statement currently takes, including its wait for a pooled connection, in ms.
   * @default {there is no pool}
   */
  readonly wait?: number | undefined;
  /** The maximum number of entries that `oldest` can return. @default {BATCH} */
  readonly largestPage?: number | undefined;
  /** Creates the tables. Does nothing if they exist. */
  prepare(): Promise<void>;
  /** Polls the outbox: moves a batch of the broker's due timers into its lane, and returns the lanes that have events. */
  look(broker: string, options?: LookOptions): Promise<OutboxPollResult>;
  /** Takes or renews the lease of a lane, for at least `ms`. Returns `false` if another process holds the lease. */
  lease(lane: string, ms: number): Promise<boolean>;
  /** Releases the lease of a lane. */
  release(lane: string): Promise<void>;
  /** Returns the oldest entries of a lane, except entries whose topic is in `skip`. */
  oldest(lane: string, skip: ReadonlySet<string>, page: PageOptions): Promise<readonly OutboxEntry[]>;
  /** Whether an entry that {@link RelaySource.oldest} has returned is still stored. */
  has(entry: OutboxEntry): Promise<boolean>;
  /** Applies the outcome of a batch: removes the published, refused and postponed entries from their lanes. */
  settle(relayed: BatchOutcome): Promise<void>;
  /** Registers a callback that is called whenever an event may have been committed. */
  watch(onChange: () => void): void;
  /**
   * Deletes the records of events that were handled before the time `before`, in ms since the epoch. `signal` stops the
   * deletion early.
   */
  forget?(before: number, signal: AbortSignal): Promise<void>;
}

/** The part of an outbox that stores the events. */
export interface OutboxStore extends RelaySource, AsyncDisposable, ScheduledMessages {
  /** Whether its writes return at once, because the program's transactions cannot await. @default {false} */
  readonly isSynchronous?: boolean;
  /** Counts the events of all lanes. */
  backlog(): Promise<Backlog>;
  /**
   * Moves the events of one broker to another broker, and returns their number. If `to` is `ANY_BROKER`, delayed events
   * are not moved. If both brokers are the same, only the misdirected events move: back into their lane.
   */
  reassign(from: string, to: string): Promise<number>;
}

/** The counts of the events that an outbox holds. */
export type Backlog = Pick<OutboxState, "lanes" | "refused" | "misdirected" | "stranded">;

type LaneCounts = { -readonly [K in keyof LaneState]: LaneState[K] };

/** Counts events, to build a {@link Backlog}. */
export class BacklogCounter {
  readonly #countsByBroker = new Map<string, LaneCounts>();
  readonly #misdirectedByBroker = new Map<string, number>();
  refused = 0;

  /** Whether any due event has been counted for a broker. */
  hasWaiting(broker: string): boolean {
    return this.#countsOf(broker).waiting > 0;
  }

  /** Counts `count` due events of a broker. `since` is the time since which the oldest of them is due, if that is known. */
  waiting(broker: string, since: number | undefined, count: number = 1): void {
    const laneCounts = this.#countsOf(broker);
    laneCounts.waiting += count;
    if (since !== undefined) laneCounts.oldest = Math.min(since, laneCounts.oldest ?? since);
  }

  /** Counts `count` delayed events of a broker. `at` is the time at which the first of them is due. */
  scheduled(broker: string, at: number, count: number = 1): void {
    const laneCounts = this.#countsOf(broker);
    laneCounts.scheduled += count;
    laneCounts.next = Math.min(at, laneCounts.next ?? at);
  }

  /** Counts `count` of the refused events as misdirected: their queues are on another broker than `broker`. */
  misdirected(broker: string, count: number = 1): void {
    this.#misdirectedByBroker.set(broker, (this.#misdirectedByBroker.get(broker) ?? 0) + count);
  }

  get backlog(): Backlog {
    const misdirected = Array.from(this.#misdirectedByBroker, ([broker, events]) => ({ broker, events }));
    return {
      lanes: [...this.#countsByBroker.values()],
      refused: this.refused,
      ...misdirected.length > 0 && { misdirected },
    };
  }

  #countsOf(broker: string): LaneCounts {
    let laneCounts = this.#countsByBroker.get(broker);
    if (laneCounts === undefined) {
      this.#countsByBroker.set(broker, laneCounts = { broker, waiting: 0, scheduled: 0 });
    }
    return laneCounts;
  }
}
