/**
 * What a relay needs of the place where an outbox keeps its events.
 *
 * Each event waits in the lane of one broker: that of the process that wrote it. One process at a time holds the lease of
 * a lane, and publishes its events in order. A lease only prevents repeats. The order does not depend on it, because each
 * relay begins with the oldest event that is left.
 *
 * @module
 */

import type { ScheduledMessages } from "../../runtime/broker/scheduled.ts";
import type { LaneState, OutboxState } from "../../runtime/model/event.ts";
import type { WaitingEvent } from "./waiting_event.ts";

/** Number of events that are read at a time, unless the store and the broker can handle more. */
export const BATCH = 100;
/** How long a process that died or froze can keep others from publishing, in ms. */
export const LEASE = 2_000;
/** The longest lease, for a pool in which statements wait very long, in ms. */
export const LONGEST_LEASE = 60_000;

/** Returns how long a lease must last, in ms. Taking it and renewing it each take up to `wait`. */
export function leaseFor(wait: number = 0): number {
  return Math.min(LONGEST_LEASE, LEASE + Math.ceil(3 * wait));
}

/** An entry of a lane. */
export interface OutboxEntry {
  /** Its place in the store. */
  readonly position: string;
  /** Grows in the order in which entries were written, over all lanes. */
  readonly order: number;
  /** Its event; `undefined`: the entry is damaged. */
  readonly event: WaitingEvent | undefined;
  /** Whether later entries of its lane were left out, because the entries up to here are large. @default {false} */
  readonly endsPage?: boolean;
  /** Whether it waits for an earlier event of its key in the lane of a service. All later entries wait, too. @default {false} */
  readonly waits?: boolean;
}

/** What became of a batch of entries. */
export interface Relayed {
  /** These are deleted. */
  readonly published: OutboxEntry[];
  /** This process can never publish these. They are kept outside of its lanes. */
  readonly refused: Map<OutboxEntry, Refusal>;
  /** These have a time. They leave the lane until then. */
  readonly postponed: OutboxEntry[];
}

/** Why an entry is set aside. */
export interface Refusal {
  /** The reason, for people. */
  readonly reason: string;
  /**
   * The service whose own limits may allow the event. The later events of its key wait until that service has published it.
   *
   * @default {no process can publish it}
   */
  readonly leftTo?: Heir | undefined;
  /** The broker to whose lane the event moves, because its subscribers are there. @default {it leaves the lanes} */
  readonly movedTo?: string | undefined;
}

/** The processes to which an event is left. */
export interface Heir {
  /** The service that has written the event. */
  readonly service: string;
  /** The name of the event's broker. */
  readonly broker: string;
}

/** What {@link RelaySource.look} finds. */
export interface Found {
  /** The lanes that have events for the broker. */
  readonly lanes: readonly string[];
  /** When the next event is due, in ms since the epoch. */
  readonly next: number;
  /** Whether the look has added due events to other relays' lanes, and the next look would add more. @default {false} */
  readonly hasMoreDue?: boolean;
  /** Whether nothing has happened for a while, so that the relay may look less often. @default {false} */
  readonly isQuiet?: boolean;
}

/** The topics of some brokers. They are too many to name if a topic has an id in it. */
export interface SkippedBrokers {
  /** Whether a topic is one of them. */
  has(topic: string): boolean;
  /** For a database: the external topics and patterns of these brokers. No pattern covers `muon.>`. */
  readonly patterns: readonly string[];
  /** Whether `patterns` has those of all other brokers instead, because the process's own broker is skipped. */
  readonly isInverted: boolean;
}

/** Entries of one broker that no longer wait for the events of other brokers. */
export interface Overdue {
  /** The entries. */
  readonly entries: readonly OutboxEntry[];
  /** The other brokers. */
  readonly skippedBrokers: SkippedBrokers;
}

/** Options of {@link RelaySource.oldest}. */
export interface PageOptions {
  /** Most entries. */
  readonly limit: number;
  /**
   * Entries that are being published. Only a store with a pool gets them. A position after which to read would not do,
   * because a transaction with an earlier position may commit at any time.
   *
   * @default {none}
   */
  readonly except?: readonly OutboxEntry[] | undefined;
  /** The brokers whose events are left out. @default {none} */
  readonly skippedBrokers?: SkippedBrokers | undefined;
  /** Whether the relay may leave some entries in their lane. They must not hide newer entries then. @default {false} */
  readonly holdsBack?: boolean | undefined;
  /**
   * Gets the entries that wait for earlier events of their keys in other lanes. Returns those that have waited long enough,
   * with the brokers whose events they may pass.
   *
   * @default {they wait for the events of all brokers}
   */
  readonly findOverdue?: ((waiting: readonly OutboxEntry[]) => readonly Overdue[]) | undefined;
}

/** What a relay reads its events from. */
export interface RelaySource {
  /** How long a statement takes at present, in ms, if it must wait for a connection of a pool. @default {there is no pool} */
  readonly wait?: number | undefined;
  /** Most entries that `oldest` can return. @default {BATCH} */
  readonly largestPage?: number | undefined;
  /** Creates the tables. Does nothing if they exist. */
  prepare(): Promise<void>;
  /** Adds some of the events that are due to the lane of a broker, and finds the lanes that have events. */
  look(broker: string): Promise<Found>;
  /** Takes or renews the lease of a lane, for at least `ms`. Returns `false` if another process has it. */
  lease(lane: string, ms: number): Promise<boolean>;
  /** Ends the lease of a lane. */
  release(lane: string): Promise<void>;
  /** Returns the oldest entries of a lane, without those of the topics in `skip`. */
  oldest(lane: string, skip: ReadonlySet<string>, page: PageOptions): Promise<readonly OutboxEntry[]>;
  /** Takes entries that `oldest` returned out of their lanes. */
  settle(relayed: Relayed): Promise<void>;
  /** Calls back when an event may have been committed. */
  watch(changed: () => void): void;
  /** Deletes the ids of events that were handled before a time, in ms since the epoch. `signal` ends that early. */
  forget?(before: number, signal: AbortSignal): Promise<void>;
}

/** The part of an outbox that keeps the events. */
export interface OutboxStore extends RelaySource, AsyncDisposable, ScheduledMessages {
  /** Counts the events of all lanes. */
  backlog(): Promise<Backlog>;
  /** Moves the events of one broker to another, and returns their number. `ANY_BROKER` gets only those that are due. */
  reassign(from: string, to: string): Promise<number>;
}

/** The events in an outbox. */
export type Backlog = Pick<OutboxState, "lanes" | "refused" | "stranded">;

type Counts = { -readonly [K in keyof LaneState]: LaneState[K] };

/** Adds up a {@link Backlog}. */
export class Tally {
  readonly #lanes = new Map<string, Counts>();
  refused = 0;

  /** Whether an event was counted that is due for a broker. */
  hasWaiting(broker: string): boolean {
    return this.#of(broker).waiting > 0;
  }

  /** Counts events of which the oldest is due since a time, if that is known. */
  waiting(broker: string, since: number | undefined, count: number = 1): void {
    const lane = this.#of(broker);
    lane.waiting += count;
    if (since !== undefined) lane.oldest = Math.min(since, lane.oldest ?? since);
  }

  /** Counts events for later, of which the next is due at a time. */
  scheduled(broker: string, at: number, count: number = 1): void {
    const lane = this.#of(broker);
    lane.scheduled += count;
    lane.next = Math.min(at, lane.next ?? at);
  }

  get backlog(): Backlog {
    return { lanes: [...this.#lanes.values()], refused: this.refused };
  }

  #of(broker: string): Counts {
    let lane = this.#lanes.get(broker);
    if (lane === undefined) this.#lanes.set(broker, lane = { broker, waiting: 0, scheduled: 0 });
    return lane;
  }
}
