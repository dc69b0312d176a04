/**
 * Publishes the entries that a relay has read, and decides what becomes of those that fail.
 *
 * @module
 */

import type { Codecs } from "../../../runtime/codec/codecs.ts";
import type { MuonError } from "../../../runtime/model/errors.ts";
import type { ResourceContext } from "../../../runtime/model/resource.ts";
import { redact } from "../../../runtime/system/redact.ts";
import type { OutboxEntry, Relayed } from "../outbox_store.ts";
import { servicesOf, type WaitingEvent, WRITER_HEADER } from "../waiting_event.ts";
import { FailingTopics, GRACE } from "./failing_topics.ts";
import { type Failure, type Publication, Publications } from "./publications.ts";
import type { Stall } from "./stall.ts";

/** Most characters of the reason for a refusal. */
const LONGEST_REASON = 500;
/** For how long a service counts as absent after it has not come for one of its events, in ms. */
const ABSENCE = 10_000;

/** What a relay uses of its process. */
export type RelayContext = Pick<ResourceContext, "caller" | "brokerName" | "system" | "log">;

/** What a {@link PagePublisher} needs. */
export interface PublisherParts {
  /** Decode the events. */
  readonly codecs: Codecs;
  /** The process. */
  readonly context: RelayContext;
  /** Gets the failures of events. */
  readonly stall: Stall;
}

/** Waits until an entry may begin. */
type WaitForTurn = (entry: OutboxEntry) => Promise<void> | undefined;

/** What became of a page. */
export interface PageResult {
  /** The entries that leave their lanes. */
  readonly relayed: Relayed;
  /** Whether all further events must wait, because of {@link PagePublisher.failure}. */
  readonly mustWait: boolean;
}

/** An entry, with its publication unless it has no event that is due. */
interface Begun {
  readonly entry: OutboxEntry;
  readonly publication?: Publication;
}

/** Publishes pages, and remembers the failures of earlier pages. */
export class PagePublisher {
  /** The topics whose events wait. */
  readonly failing: FailingTopics;
  /** The last failure of an event that waits. */
  failure: MuonError | undefined;
  readonly #codecs: Codecs;
  readonly #context: RelayContext;
  readonly #stall: Stall;
  /** The skipped topics that were logged. */
  readonly #told = new Set<string>();
  /** The topics whose move to another broker was logged. */
  readonly #moved = new Set<string>();
  /** The refused event that waits for a process of its own service. */
  #offer: { readonly id: string; readonly since: number } | undefined;
  /** Until when each service counts as absent, on the steady clock. */
  readonly #absent = new Map<string, number>();

  constructor(parts: PublisherParts) {
    this.#codecs = parts.codecs;
    this.#context = parts.context;
    this.#stall = parts.stall;
    this.failing = new FailingTopics(parts.context.system.clock);
  }

  /** Publishes entries in their order. `mayGoOn` is asked before each entry but the first. */
  async publish(
    entries: readonly OutboxEntry[],
    mayGoOn: () => boolean,
    waitForTurn?: WaitForTurn,
  ): Promise<PageResult> {
    const relayed: Relayed = { published: [], refused: new Map(), postponed: [] };
    /** The keys of the events that are left to their services. */
    const held = new Set<string | undefined>();
    let next = 0;
    do {
      const begun = await this.#begin(entries, { from: next, mayGoOn, held, waitForTurn });
      for (const { entry, publication } of begun) {
        next++;
        const failure = await publication?.failure;
        if (publication === undefined) this.#passOver(entry, relayed);
        // Even if the broker has this event already, it must be published again after the event that is left.
        else if (held.has(entry.event!.key)) continue;
        else if (failure === undefined) this.#published(entry, relayed);
        else if (failure.elsewhere !== undefined) this.#move(entry, failure, relayed);
        else if (failure.kind === "passing" || !this.#setAside(entry, failure, relayed)) {
          // The later events are published again, even if the broker has them, so that they follow this event.
          await Promise.all(begun.map(({ publication }) => publication?.failure));
          if (!this.#skips(entry.event!, failure)) return { relayed, mustWait: true };
          break;
        }
        const key = entry.event?.key;
        if (key !== undefined && relayed.refused.get(entry)?.leftTo !== undefined) held.add(key);
      }
    } while (next < entries.length && mayGoOn());
    return { relayed, mustWait: false };
  }

  /** Begins as many entries as the broker queues. */
  async #begin(
    entries: readonly OutboxEntry[],
    { from, mayGoOn, held, waitForTurn }: {
      readonly waitForTurn: WaitForTurn | undefined;
      readonly from: number;
      readonly mayGoOn: () => boolean;
      readonly held: ReadonlySet<string | undefined>;
    },
  ): Promise<readonly Begun[]> {
    const publications = new Publications(this.#codecs, this.#context);
    const begun: Begun[] = [];
    do {
      const entry = entries[from + begun.length]!;
      const { event } = entry;
      if (
        event === undefined || event.at !== undefined || this.failing.skip.has(event.topic) ||
        held.has(event.key)
      ) {
        begun.push({ entry });
        continue;
      }
      if (waitForTurn !== undefined) await waitForTurn(entry);
      // An event that will probably fail again takes no others with it.
      const publication = await publications.begin(event, { alone: this.failing.has(event.topic) });
      begun.push({ entry, publication });
      if (!publication.isQueued) break;
    } while (from + begun.length < entries.length && mayGoOn());
    return begun;
  }

  #passOver(entry: OutboxEntry, relayed: Relayed): void {
    const { event, position } = entry;
    if (event?.at !== undefined) relayed.postponed.push(entry);
    if (event !== undefined) return;
    relayed.refused.set(entry, { reason: "the entry is no event" });
    this.#context.log.error("an entry of the outbox is no event; it stays there", { position });
  }

  #published(entry: OutboxEntry, relayed: Relayed): void {
    const { topic } = entry.event!;
    relayed.published.push(entry);
    this.failing.worked(topic);
    this.#stall.topicWorked(topic);
    if (this.#told.delete(topic)) {
      this.#context.log.info("the events of a topic leave the outbox again", { topic });
    }
  }

  #move(entry: OutboxEntry, { error: { detail: reason }, elsewhere }: Failure, relayed: Relayed): void {
    const { topic } = entry.event!;
    relayed.refused.set(entry, { reason, movedTo: elsewhere });
    this.failing.worked(topic);
    this.#stall.topicWorked(topic);
    if (this.#moved.has(topic)) return;
    this.#moved.add(topic);
    this.#context.log.warn(
      "events wait in the outbox, because their subscriber uses another broker: start all with the same --broker",
      { topic, broker: this.#context.brokerName(), reason },
    );
  }

  /** Returns `false` if the event must stay for now, as the limits of its own service may allow it. */
  #setAside(entry: OutboxEntry, { error, kind }: Failure, relayed: Relayed): boolean {
    const { log, brokerName } = this.#context;
    const { id, topic, header: { [WRITER_HEADER]: service } } = entry.event!;
    const reason = redact(error.detail).slice(0, LONGEST_REASON).toWellFormed().replaceAll("\0", "");
    if (kind === "damaged" || service === undefined || servicesOf(this.#context).includes(service)) {
      relayed.refused.set(entry, { reason });
      log.error("the broker refuses an event of the outbox; it stays there", { id, topic, error });
      return true;
    }
    if (!this.#isAbsent(service, id)) return false;
    relayed.refused.set(entry, { reason, leftTo: { service, broker: brokerName() } });
    log.warn("this process cannot publish an event of another service; it waits for that service", {
      id,
      topic,
      writer: service,
      error,
    });
    return true;
  }

  /** Whether a service has had its time to publish an event. A long backlog of its events does not wait for each. */
  #isAbsent(service: string, id: string): boolean {
    const now = this.#context.system.clock.now();
    if (now < (this.#absent.get(service) ?? -Infinity)) return true;
    if (this.#offer?.id !== id) this.#offer = { id, since: now };
    if (now - this.#offer.since < GRACE) return false;
    this.#absent.set(service, now + ABSENCE);
    return true;
  }

  /** Notes that an event must wait. Returns whether the events of other topics go on. */
  #skips({ id, topic }: WaitingEvent, { error, kind }: Failure): boolean {
    this.failure = error;
    if (kind !== "passing") return false;
    this.#stall.eventFailed({ id, topic }, error);
    if (!this.failing.failed(topic)) return false;
    if (!this.failing.brokerIsAway && !this.#told.has(topic)) {
      this.#told.add(topic);
      this.#context.log.warn("the events of a topic wait in the outbox, while others go on", {
        topic,
        error,
      });
    }
    return true;
  }
}
