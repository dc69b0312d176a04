/**
 * Publishes the entries that a relay has read, and decides what happens to the entries that fail.
 *
 * @module
 */

import type { Codecs } from "../../../runtime/codec/codecs.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { redact } from "../../../runtime/base/log/redact.ts";
import type { BatchOutcome, OutboxEntry } from "../outbox_store.ts";
import { serviceNamesOf, type WaitingEvent, WRITER_HEADER } from "../waiting_event.ts";
import { FailingTopics, FAILURE_GRACE_PERIOD } from "./failing_topics.ts";
import type { LaneLeases } from "./leases.ts";
import { type Publication, PublicationSequence, type PublishFailure } from "./publications.ts";
import type { StallDetector } from "./stall.ts";

/** The maximum length of the stored reason for a refusal, in characters. */
const MAX_REASON_LENGTH = 500;
/** How long a service counts as absent after it has failed to pick up one of its refused events in time, in ms. */
const ABSENCE_DURATION = 10_000;

/** What a relay needs from its process. */
export type RelayContext = Pick<ResourceContext, "process" | "brokerName" | "system" | "log">;

/** The dependencies of a {@link PagePublisher}. */
export interface PagePublisherDependencies {
  /** The codecs that decode the stored events. */
  readonly codecs: Codecs;
  /** The publisher, broker name, system and log of the process. */
  readonly context: RelayContext;
  /** Reports the loss of a lease, which aborts the running publications. */
  readonly leases: Pick<LaneLeases, "onLoss">;
  /** Records failed events, to detect that the relay is stalled. */
  readonly stall: StallDetector;
}

/** Waits until the publication of an entry may begin. */
type WaitToBegin = (entry: OutboxEntry) => Promise<void> | undefined;

/** The outcome of publishing a page. */
export interface PageResult {
  /** The entries to remove from their lanes, grouped by outcome. */
  readonly outcome: BatchOutcome;
  /** Whether all further events must wait, because of {@link PagePublisher.lastError}. */
  readonly mustWait: boolean;
}

/** An entry whose processing has started. It has no `publication` if it is damaged or skipped, or only waits for its time. */
interface StartedEntry {
  readonly entry: OutboxEntry;
  readonly publication?: Publication;
}

/** Publishes pages, and remembers the failures of earlier pages. */
export class PagePublisher {
  /** The topics whose events must wait because of a failure. */
  readonly failingTopics: FailingTopics;
  /** The last error that made an event wait for a retry. */
  lastError: MuonError | undefined;
  readonly #dependencies: PagePublisherDependencies;
  readonly #context: RelayContext;
  readonly #stallDetector: StallDetector;
  /** The skipped topics for which a warning has been logged. */
  readonly #loggedSkippedTopics = new Set<string>();
  /** The topics for which it has been logged that their queues are on another broker. */
  readonly #loggedMisdirectedTopics = new Set<string>();
  /**
   * The refused event that is currently left in its lane so that a process of its own service can publish it, and since
   * when.
   */
  #offeredEvent: { readonly id: string; readonly since: number } | undefined;
  /** Until when each service counts as absent, on the monotonic clock. */
  readonly #absentUntilByService = new Map<string, number>();

  constructor(dependencies: PagePublisherDependencies) {
    this.#dependencies = dependencies;
    this.#context = dependencies.context;
    this.#stallDetector = dependencies.stall;
    this.failingTopics = new FailingTopics(dependencies.context.system.clock);
  }

  /**
   * Publishes entries in their order. `mayContinue` is called before each entry except the first, and stops the page by
   * returning `false`.
   */
  async publish(
    entries: readonly OutboxEntry[],
    mayContinue: () => boolean,
    waitToBegin?: WaitToBegin,
  ): Promise<PageResult> {
    const outcome: BatchOutcome = { published: [], refused: new Map(), postponed: [] };
    /**
     * The keys of the events that are left for the services that wrote them. Later events with these keys stay in the
     * lane.
     */
    const heldKeys = new Set<string | undefined>();
    let nextIndex = 0;
    do {
      const startedEntries = await this.#startEntries(entries, {
        from: nextIndex,
        mayGoOn: mayContinue,
        held: heldKeys,
        waitForTurn: waitToBegin,
      });
      for (const { entry, publication } of startedEntries) {
        nextIndex++;
        const failure = await publication?.failure;
        if (publication === undefined) this.#recordUnpublishable(entry, outcome);
        // Keep this event in the lane even if the broker already has it. It must be published again after the earlier
        // event of its key, which was left for its service.
        else if (heldKeys.has(entry.event!.key)) continue;
        else if (failure === undefined) this.#recordPublished(entry, outcome);
        else if (failure.kind === "misdirected") this.#recordMisdirected(entry, failure, outcome);
        else if (failure.kind === "passing" || !this.#tryMarkRefused(entry, failure, outcome)) {
          // Keep the later events in the lane even if the broker already has them. They are published again, so that
          // they follow this failed event.
          await Promise.all(startedEntries.map(({ publication }) => publication?.failure));
          if (!this.#recordRetryableFailure(entry.event!, failure)) {
            return { outcome, mustWait: true };
          }
          break;
        }
        const key = entry.event?.key;
        if (key !== undefined && outcome.refused.get(entry)?.leftTo !== undefined) heldKeys.add(key);
      }
    } while (nextIndex < entries.length && mayContinue());
    return { outcome, mustWait: false };
  }

  /** Starts to publish entries, for as long as the broker queues them in order without having responded. */
  async #startEntries(
    entries: readonly OutboxEntry[],
    { from, mayGoOn: mayContinue, held: heldKeys, waitForTurn: waitToBegin }: {
      readonly waitForTurn: WaitToBegin | undefined;
      readonly from: number;
      readonly mayGoOn: () => boolean;
      readonly held: ReadonlySet<string | undefined>;
    },
  ): Promise<readonly StartedEntry[]> {
    const publications = new PublicationSequence(this.#dependencies);
    const startedEntries: StartedEntry[] = [];
    do {
      const entry = entries[from + startedEntries.length]!;
      const { event } = entry;
      if (
        event === undefined || event.at !== undefined || this.failingTopics.skippedTopics.has(event.topic) ||
        heldKeys.has(event.key)
      ) {
        startedEntries.push({ entry });
        continue;
      }
      if (waitToBegin !== undefined) await waitToBegin(entry);
      // Publish an event of a failing topic outside any batch, so that its probable failure does not fail other events.
      const publication = await publications.begin(entry, { alone: this.failingTopics.has(event.topic) });
      startedEntries.push({ entry, publication });
      if (!publication.isQueued) break;
    } while (from + startedEntries.length < entries.length && mayContinue());
    return startedEntries;
  }

  #recordUnpublishable(entry: OutboxEntry, outcome: BatchOutcome): void {
    const { event, position } = entry;
    if (event?.at !== undefined) outcome.postponed.push(entry);
    if (event !== undefined) return;
    outcome.refused.set(entry, { reason: "the entry is no event" });
    this.#context.log.error("an entry of the outbox is no event; it stays there", { position });
  }

  #recordPublished(entry: OutboxEntry, outcome: BatchOutcome): void {
    const { topic } = entry.event!;
    outcome.published.push(entry);
    this.failingTopics.recordSuccess(topic);
    this.#stallDetector.recordTopicSuccess(topic);
    if (this.#loggedSkippedTopics.delete(topic)) {
      this.#context.log.info("the events of a topic leave the outbox again", { topic });
    }
  }

  #recordMisdirected(entry: OutboxEntry, { error }: PublishFailure, outcome: BatchOutcome): void {
    const [{ topic }, broker] = [entry.event!, this.#context.brokerName()];
    outcome.refused.set(entry, { reason: reasonOf(error), wrongBroker: broker });
    this.failingTopics.recordSuccess(topic);
    this.#stallDetector.recordTopicSuccess(topic);
    if (this.#loggedMisdirectedTopics.has(topic)) return;
    this.#loggedMisdirectedTopics.add(topic);
    this.#context.log.error(
      "events stay in the outbox, because their queues are on another broker; muon doctor names the command that moves them",
      { topic, broker, reason: error.detail },
    );
  }

  /**
   * Marks an event as refused, so that it leaves its lane. Returns `false` if the event must stay for now, because the
   * limits of the service that wrote it may allow it.
   */
  #tryMarkRefused(entry: OutboxEntry, { error, kind }: PublishFailure, outcome: BatchOutcome): boolean {
    const { log, brokerName } = this.#context;
    const { id, topic, header: { [WRITER_HEADER]: service } } = entry.event!;
    const reason = reasonOf(error);
    if (kind === "damaged" || service === undefined || serviceNamesOf(this.#context).includes(service)) {
      outcome.refused.set(entry, { reason });
      log.error("the broker refuses an event of the outbox; it stays there", { id, topic, error });
      return true;
    }
    if (!this.#isAbsent(service, id)) return false;
    outcome.refused.set(entry, { reason, leftTo: { service, broker: brokerName() } });
    log.warn("this process cannot publish an event of another service; it waits for that service", {
      id,
      topic,
      writer: service,
      error,
    });
    return true;
  }

  /**
   * Whether a service counts as absent, because it has not published its event within the grace period. The result is
   * cached for a while, so that a long backlog of that service's events does not wait a grace period for each event.
   */
  #isAbsent(service: string, id: string): boolean {
    const now = this.#context.system.clock.now();
    if (now < (this.#absentUntilByService.get(service) ?? -Infinity)) return true;
    if (this.#offeredEvent?.id !== id) this.#offeredEvent = { id, since: now };
    if (now - this.#offeredEvent.since < FAILURE_GRACE_PERIOD) return false;
    this.#absentUntilByService.set(service, now + ABSENCE_DURATION);
    return true;
  }

  /**
   * Records that an event must wait for a retry. Returns `true` if its topic is skipped, so that events of other topics
   * can continue.
   */
  #recordRetryableFailure({ id, topic }: WaitingEvent, { error, kind }: PublishFailure): boolean {
    this.lastError = error;
    if (kind !== "passing") return false;
    this.#stallDetector.recordEventFailure({ id, topic }, error);
    if (!this.failingTopics.recordFailure(topic)) return false;
    if (!this.failingTopics.isBrokerUnreachable && !this.#loggedSkippedTopics.has(topic)) {
      this.#loggedSkippedTopics.add(topic);
      this.#context.log.warn("the events of a topic wait in the outbox, while others go on", {
        topic,
        error,
      });
    }
    return true;
  }
}

function reasonOf({ detail }: MuonError): string {
  return redact(detail).slice(0, MAX_REASON_LENGTH).toWellFormed().replaceAll("\0", "");
}
