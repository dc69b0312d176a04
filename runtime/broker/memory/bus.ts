/**
 * What the `memory` brokers of one process share: subscribers, delayed messages and, in a test, stored events.
 *
 * @module
 */

import type { Message, QueueState } from "../broker.ts";
import type { InboxRoute, TopicMessage } from "../driver.ts";
import type { Handed, History, Inbox } from "../inbox.ts";
import { DEDUPLICATION_WINDOW } from "../internal/retention.ts";
import { MemorySchedule } from "./schedule.ts";
import type { StoredEvents } from "./stored_events.ts";

/** The members of a queue, or one subscription without a queue. One of them receives each message. */
interface Group {
  readonly queue: string | undefined;
  readonly members: Member[];
  next: number;
}

interface Member {
  readonly id: string;
  readonly inbox: Inbox;
}

/**
 * The bus of one or more memory brokers. Brokers that share a bus reach each other's subscribers, like processes that
 * share a backend.
 *
 * @example
 * ```ts
 * const bus = new MemoryBus();
 * const here = createMemoryBroker({ system, bus });
 * const there = createMemoryBroker({ system, bus });
 * ```
 */
export class MemoryBus {
  /** @internal The delayed messages. They outlast the broker that published them. */
  readonly schedule: MemorySchedule = new MemorySchedule((topic, message) => this.publish(topic, message));
  /** @internal The stored events, from the moment when the broker of a test uses the bus. */
  stored: StoredEvents | undefined;
  readonly #topics = new Map<string, Map<string, Group>>();
  /** The number of receivers of each recent `deduplicationId`. The two maps take turns, so that no timer is needed. */
  #relayed = { current: new Map<string, number>(), previous: new Map<string, number>(), since: -Infinity };
  #subscriptions = 0;

  /** The queues whose members have inboxes. One exists while it has members. */
  get queues(): readonly QueueState[] {
    return [...this.#topics].flatMap(([topic, groups]) =>
      [...groups.values()].flatMap(({ queue, members }): QueueState | QueueState[] => {
        if (queue === undefined) return [];
        const backlogs = members.map(({ inbox }) => inbox.backlog);
        const waiting = backlogs.reduce((sum, { waiting }) => sum + waiting, 0);
        const oldest = Math.min(...backlogs.map(({ oldest }) => oldest ?? Infinity));
        return {
          topic,
          queue,
          members: members.length,
          waiting,
          oldest: oldest === Infinity ? undefined : oldest,
        };
      })
    );
  }

  /** @internal Returns the route of a new inbox, which becomes a member of the queue if one is given. */
  routeTo(topic: string, queue: string | undefined): InboxRoute {
    const id = `${++this.#subscriptions}`;
    const key = queue === undefined ? `b ${id}` : `q ${queue}`;
    return {
      id,
      pass: queue === undefined
        ? undefined
        : (message, { history }) => pass(this.#topics.get(topic)?.get(key), { message, history }),
      listen: (inbox) => {
        const groups = this.#topics.get(topic) ?? new Map<string, Group>();
        const group = groups.get(key) ?? { queue, members: [], next: 0 };
        const member = { id, inbox };
        group.members.push(member);
        this.#topics.set(topic, groups.set(key, group));
        return Promise.resolve({
          leave: () => {
            group.members.splice(group.members.indexOf(member), 1);
            if (group.members.length === 0) groups.delete(key);
            if (groups.size === 0) this.#topics.delete(topic);
            return Promise.resolve();
          },
        });
      },
    };
  }

  /**
   * Sends a message to every group of a topic. Groups without room lose it, and log that.
   *
   * @returns The number of groups that received it.
   * @throws {MuonError} `resource_exhausted`, if there are groups and none has room.
   */
  publish(topic: string, message: Message): number {
    const stored = this.stored?.topic(topic);
    let accepted = stored?.queues.size ?? 0;
    const full: Inbox[] = [];
    for (const group of this.#topics.get(topic)?.values() ?? []) {
      // A durable member has joined this queue, which must get the message only once.
      if (stored?.queue(group.queue) !== undefined) continue;
      const inbox = choose(group, { from: group.members, message });
      if (inbox === undefined) full.push(group.members[0]!.inbox);
      else {
        inbox.offer(message);
        accepted++;
      }
    }
    // Throw only if nobody has the message. Otherwise a retry would send it twice to those who have it.
    if (full.length > 0 && accepted === 0) throw full[0]!.full();
    for (const inbox of full) inbox.missed();
    stored?.append(message);
    return accepted;
  }

  /** @internal Like {@link MemoryBus.publish}, but for a copy it only returns the result of the first message. */
  publishOnce(
    { topic, message, deduplicationId }: TopicMessage & { readonly deduplicationId: string },
    now: number,
  ): number {
    if (now - this.#relayed.since > DEDUPLICATION_WINDOW) {
      this.#relayed = { current: new Map(), previous: this.#relayed.current, since: now };
    }
    const { current, previous } = this.#relayed;
    // Add the topic, because two processes of a test may have the same seed, and so draw the same ids.
    const name = `${topic} ${deduplicationId}`;
    const accepted = current.get(name) ?? previous.get(name) ??
      this.publish(topic, message);
    current.set(name, accepted);
    return accepted;
  }
}

/** Offers a message that one member of a queue could not handle to the members that have not received it. */
function pass(
  group: Group | undefined,
  { message, history }: { readonly message: Message; readonly history: History },
): Handed {
  const others = group?.members.filter(({ id }) => !history.tried.includes(id)) ?? [];
  if (group === undefined || others.length === 0) return "none";
  return choose(group, { from: others, message })?.offer(message, history) ? "taken" : "busy";
}

/** Returns the inbox of the next member in turn. Skips members that have no room for the message. */
function choose(
  group: Group,
  { from, message }: { readonly from: readonly Member[]; readonly message: Message },
): Inbox | undefined {
  for (let i = 0; i < from.length; i++) {
    const { inbox } = from[(group.next + i) % from.length]!;
    if (!inbox.hasRoomFor(message)) continue;
    group.next = (group.next + i + 1) % from.length;
    return inbox;
  }
  return undefined;
}
