/**
 * Pauses, lists and purges a queue, and runs or deletes one of its events. This implements `mesh.queue`, `muon events`
 * and the dashboard's buttons.
 *
 * @module
 */

import { BROKER_ABILITIES, PAGE_BYTES } from "../broker/rules.ts";
import type { Broker, QueueState } from "../broker/broker.ts";
import type { ChangeResult, QueueControl, WaitingMessage } from "../broker/queue_control.ts";
import { brokerOf, externalBrokerOf } from "../broker/routes.ts";
import type { Queue, WaitingEvents, WaitingQuery } from "../mesh/queue.ts";
import { MuonError } from "../base/model/errors.ts";
import { checkOptionNames } from "../base/util/unknown_options.ts";
import { excerptOf, redactAndShorten } from "./internal/dead_letters.ts";

/** The default and the maximum number of events on a page. */
const PAGE_SIZE = { usual: 50, most: 1_000 } as const;

/** The maximum number of events with one id that an error names. */
const MAX_NAMED_EVENTS = 10;
/** Why an event was not changed, as the end of a sentence about it. */
const REFUSALS: Readonly<Record<Exclude<ChangeResult, "done" | "missing">, string>> = {
  running: "a handler has it now",
  blocked: "it waits for an earlier event with its key. Run or delete that one first",
  paused: "the queue is paused. Resume it first",
};

/** A page of waiting events, with the position of each. */
export interface PositionedEvents extends WaitingEvents {
  /** The events. `position` tells events with the same id apart. */
  readonly events: readonly (WaitingEvents["events"][number] & { readonly position: string })[];
}

/** What a purge would delete. */
export interface PurgePlan {
  /** Number of waiting events, including those that a handler has now. @default {the broker does not count them} */
  readonly count: number | undefined;
  /** The mark behind the last of them. @default {the broker can only purge all events} */
  readonly through: string | undefined;
}

/** An operator's access to one queue. */
export class QueueOperator implements Queue {
  readonly topic: string;
  readonly name: string;
  readonly #broker: Broker;
  readonly #isExternal: boolean;

  /** @param broker The broker of a process, which may route the topic to an external broker. */
  constructor(broker: Broker, { topic, name }: Pick<Queue, "topic" | "name">) {
    this.topic = topic;
    this.name = name;
    this.#broker = brokerOf(broker, topic);
    this.#isExternal = externalBrokerOf(broker, topic) !== undefined;
  }

  async pause(): Promise<{ readonly retention?: string }> {
    const control = await this.#open("pause");
    const retention = await control.describeRetention?.();
    await control.setPaused!(true);
    return retention === undefined ? {} : { retention };
  }

  async resume(): Promise<void> {
    await (await this.#open("pause")).setPaused!(false);
  }

  async waiting(query: WaitingQuery = {}): Promise<WaitingEvents> {
    const { events, ...rest } = await this.waitingWithPositions(query);
    return { events: events.map(({ position: _, ...event }) => event), ...rest };
  }

  /** Like {@link waiting}, with the positions that {@link changeEvent} takes. */
  async waitingWithPositions(query: WaitingQuery): Promise<PositionedEvents> {
    checkOptionNames(query, { names: ["after", "limit"], of: "waiting" });
    const { after, limit = PAGE_SIZE.usual } = query;
    if (!Number.isInteger(limit) || limit < 1 || limit > PAGE_SIZE.most) {
      throw new RangeError(`A page must have 1 to ${PAGE_SIZE.most} events: current value is ${limit}`);
    }
    // Ask for one more event, to learn whether another page follows.
    const found = await (await this.#open("list")).list!({ after, limit: limit + 1 });
    const page = found.slice(0, limit);
    return {
      events: page.map(({ position, message: { id, key, body }, state, attempts, lastError, due }) => ({
        position,
        id,
        ...key !== undefined && { key: redactAndShorten(key) },
        state,
        attempts,
        ...lastError !== undefined && { lastError: redactAndShorten(lastError) },
        ...due !== undefined && { due: Math.round(due) },
        event: excerptOf(body),
      })),
      ...(found.length > limit || bytesOf(page) >= PAGE_BYTES) && { next: page.at(-1)!.position },
    };
  }

  /** Returns what a purge would delete now. Pass the plan to {@link purge}, so that later events stay. */
  async planPurge(): Promise<PurgePlan> {
    // Count after reading the position, so that no more events are deleted than were counted.
    const control = await this.#open("purge");
    const through = await control.lastPosition?.();
    const isThisQueue = ({ topic, queue }: QueueState): boolean =>
      topic === this.topic && queue === this.name;
    const count = await control.count?.() ?? (await this.#broker.queues?.())?.find(isThisQueue)?.waiting;
    return { count, through };
  }

  async purge({ through }: Partial<PurgePlan> = {}): Promise<number> {
    const control = await this.#open("purge");
    return await control.purge!(through ?? await control.lastPosition?.());
  }

  /**
   * Runs one waiting event now, ahead of the queue's backlog and in spite of a pause, or deletes it from this queue.
   *
   * @param event Without a position, the whole queue is searched. `id` may then also be `ID@POSITION`, which tells
   *   events with the same id apart.
   * @throws {MuonError} `not_found`, if no such event waits. `failed_precondition`, if several do, if a handler has the
   *   event, or if it cannot run before an earlier event with its key.
   */
  async changeEvent(
    action: "run" | "delete",
    event: { readonly id: string; readonly position?: string | undefined },
  ): Promise<void> {
    const control = await this.#open("list");
    if (action === "delete") await this.#open("purge");
    if (control.change === undefined) {
      const detail = `The ${this.#broker.name} broker cannot ${action} one event of a queue`;
      throw new MuonError("unimplemented", detail, { id: "muon.broker" });
    }
    const position = event.position ?? await this.#findEvent(control, event.id);
    const result = position === undefined ? "missing" : await control.change(position, action);
    if (result === "done") return;
    const [status, detail] = result === "missing"
      ? ["not_found", `No event ${event.id} waits in the queue ${this.name} of ${this.topic}`] as const
      : ["failed_precondition", `Cannot ${action} the event ${event.id}: ${REFUSALS[result]}`] as const;
    throw new MuonError(status, detail, { id: "muon.broker" });
  }

  /** Returns the position of the only waiting event that has an id, or `undefined` if none has it. */
  async #findEvent(control: QueueControl, id: string): Promise<string | undefined> {
    const positions: string[] = [];
    let after: string | undefined;
    while (positions.length < MAX_NAMED_EVENTS) {
      const page = await control.list!({ after, limit: PAGE_SIZE.most });
      for (const { position, message } of page) {
        if (id === message.id || id === `${message.id}@${position}`) positions.push(position);
      }
      if (page.length < PAGE_SIZE.most && bytesOf(page) < PAGE_BYTES) break;
      after = page.at(-1)!.position;
    }
    if (positions.length <= 1) return positions[0];
    const names = positions.slice(0, MAX_NAMED_EVENTS).map((position) => `${id}@${position}`).join(", ");
    const detail = `Several waiting events have the id ${id}. Name one of them, the oldest first: ${names}`;
    throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
  }

  async #open(ability: "pause" | "list" | "purge"): Promise<QueueControl> {
    const { topic, name } = this;
    const broker = this.#broker;
    if (ability === "purge" && this.#isExternal) {
      const detail =
        `muon purges no queue of the external topic "${topic}", because another program may own ` +
        `"${name}" and its events. Use the tools of ${broker.name}`;
      throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
    }
    await broker.learnAbilities?.();
    checkQueueAbility(broker, ability);
    if (typeof name !== "string" || name === "") {
      throw new TypeError(`A queue needs a name: current value is ${JSON.stringify(name)}`);
    }
    const control = await broker.controlQueue?.(topic, name);
    if (control !== undefined) return control;
    const detail = `The ${broker.name} broker keeps no queue "${name}" of "${topic}"`;
    throw new MuonError("not_found", detail, { id: "muon.broker" });
  }
}

function bytesOf(page: readonly WaitingMessage[]): number {
  return page.reduce((sum, { message }) => sum + message.body.length, 0);
}

/** @throws {MuonError} `unimplemented`, if the broker lacks the ability. The error names the brokers that have it. */
export function checkQueueAbility(broker: Broker, ability: "pause" | "list" | "purge"): void {
  if (broker.can[ability]) return;
  if (broker.name === "cloudflare" && ability !== "list") {
    const commands = ability === "pause" ? "pause-delivery and resume-delivery" : "purge";
    const detail =
      `The cloudflare broker cannot ${ability} a queue. For all events of a Worker, use wrangler queues ${commands}`;
    throw new MuonError("unimplemented", detail, { id: "muon.broker" });
  }
  const ableBrokers = Object.keys(BROKER_ABILITIES).filter((name) => BROKER_ABILITIES[name]![ability]);
  const detail = `The ${broker.name} broker cannot ${ability} a queue; these brokers can: ${
    ableBrokers.join(", ")
  }`;
  throw new MuonError("unimplemented", detail, { id: "muon.broker" });
}
