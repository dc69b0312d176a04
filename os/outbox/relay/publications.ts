/**
 * Publishes the events of an outbox in order, without waiting for the broker's response to each event.
 *
 * The next event starts only when the broker has queued the previous event in a batch, or has stored it. So the order is
 * preserved even with brokers that have no batches.
 *
 * @module
 */

import { type InSequence, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { OCCURRENCE_HEADER } from "../../../runtime/broker/rules.ts";
import { externalBrokerOf } from "../../../runtime/broker/routes.ts";
import { PROTOBUF } from "../../../runtime/codec/codec.ts";
import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { timeToSend } from "../../../runtime/base/system/silence.ts";
import { decodeEvent, metadataOf } from "../../../runtime/events/preparation.ts";
import { ACCOUNT_HEADER, hasCredentials } from "../../../runtime/events/credentials.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import { MuonError, type Status } from "../../../runtime/base/model/errors.ts";
import type { ResourceContext } from "../../../runtime/base/model/resource.ts";
import { isNewerFormat } from "../../../runtime/base/model/stored_format.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { type Provenance, WrongBrokerError } from "../../../runtime/events/events.ts";
import type { OutboxEntry } from "../outbox_store.ts";
import type { LaneLeases } from "./leases.ts";
import { splitRecordFormat } from "../internal/record_format.ts";
import { COMPLETE_HEADER, INTERCEPTED_HEADER, WRITE_ID_HEADER } from "../waiting_event.ts";

/** How long a broker may take for its next response, in ms. For large events, the time to transmit them is added. */
export const PUBLISH_TIMEOUT = 5_000;

/** The error statuses that are permanent: the broker would refuse the same event again. */
const PERMANENT_STATUSES: ReadonlySet<Status> = new Set([
  "invalid_argument",
  "out_of_range",
  "unimplemented",
  "data_loss",
]);

/** Why an event was not published. */
export interface PublishFailure {
  /** The error with which the publication failed. */
  readonly error: MuonError;
  /**
   * `passing` means that the failure is temporary, and a retry may succeed. `refused` means that this process will
   * always fail to publish the event. `damaged` means that every process will fail. `misdirected` means that the queues
   * of the event's topic are only on other brokers.
   */
  readonly kind: "passing" | "refused" | "damaged" | "misdirected";
}

/** An event whose publication has begun. */
export interface Publication {
  /** Resolves when the publication has ended: with the failure, or with `undefined` if the event was published. */
  readonly failure: Promise<PublishFailure | undefined>;
  /**
   * Whether the broker has queued the event but not responded yet. The next event may then start, and the broker keeps
   * the two in order.
   */
  readonly isQueued: boolean;
}

/** What a {@link PublicationSequence} needs. */
interface SequenceDependencies {
  readonly codecs: Codecs;
  readonly context: Pick<ResourceContext, "process" | "system">;
  readonly leases: Pick<LaneLeases, "onLoss">;
}

/**
 * Publishes a sequence of events that the broker may store in one batch. After a failure, the later events need a new
 * instance.
 */
export class PublicationSequence {
  readonly #codecs: Codecs;
  readonly #context: SequenceDependencies["context"];
  readonly #leases: SequenceDependencies["leases"];
  readonly #runningPublications = new Map<AbortController, OutboxEntry>();
  /** The total size of the events that are being published, in bytes. */
  #runningBytes = 0;
  /** When a publication last began or ended, on the monotonic clock. */
  #lastProgressAt = 0;
  #timer: Timer | undefined;
  #lossListener: Disposable | undefined;

  constructor({ codecs, context, leases }: SequenceDependencies) {
    this.#leases = leases;
    this.#codecs = codecs;
    this.#context = context;
  }

  /**
   * Starts to publish an entry's event, and resolves when the next event may start. With `alone`, the event is not added
   * to a batch.
   */
  begin(entry: OutboxEntry, { alone }: { readonly alone: boolean }): Promise<Publication> {
    return new Promise((resolve) => {
      const resolveAsQueued = (): void => resolve({ failure: pendingFailure, isQueued: true });
      // Defer the callback by a microtask, because an interceptor or a broker may call it before `failure` is assigned.
      const sequenceOptions = {
        sequence: this,
        queued: (): void => void Promise.resolve().then(resolveAsQueued),
      };
      const pendingFailure = entry.event!.header[COMPLETE_HEADER] === undefined
        ? this.#publishEvent(entry, alone ? undefined : sequenceOptions)
        : this.#publishMessage(entry, alone ? undefined : sequenceOptions);
      void pendingFailure.then(() => resolve({ failure: pendingFailure, isQueued: false }));
    });
  }

  #publishMessage(
    entry: OutboxEntry,
    inSequence: InSequence | undefined,
  ): Promise<PublishFailure | undefined> {
    const { id, topic, key, header, body } = entry.event!;
    const ownHeader = Object.fromEntries(
      Object.entries(header).filter(([name]) => !name.startsWith("Micro-Outbox")),
    );
    return this.#attempt(entry, (signal) => {
      const options = { signal, inSequence, deduplicationId: deduplicationIdOf(entry) };
      const { broker } = processOf(this.#context);
      return untilAborted(broker!.publish(topic, { id, key, header: ownHeader, body }, options), signal);
    });
  }

  async #publishEvent(
    entry: OutboxEntry,
    sequenceOptions: InSequence | undefined,
  ): Promise<PublishFailure | undefined> {
    const event = entry.event!;
    const { id, topic, key, body } = event;
    let formatAndHeader: ReturnType<typeof splitRecordFormat>;
    let eventValue: unknown;
    try {
      const { form, header } = formatAndHeader = splitRecordFormat(event.header);
      eventValue = form.tombstone ? null : form.raw ? body : decodeEvent({ id, header, body }, this.#codecs);
    } catch (cause) {
      return decodeFailureOf(cause);
    }
    const { form: { external, ...form }, header } = formatAndHeader;
    const { broker, publisher } = processOf(this.#context);
    const isExternal = externalBrokerOf(broker, topic) !== undefined;
    if (external && !isExternal) return { error: missingRouteError(topic), kind: "passing" };
    const metadata = metadataOf(header);
    const provenance: Provenance = {
      account: header[ACCOUNT_HEADER],
      keepsCredentials: hasCredentials(metadata),
      isRelayed: true,
      isIntercepted: header[INTERCEPTED_HEADER] !== undefined,
      occurrence: header[OCCURRENCE_HEADER],
      inSequence: sequenceOptions,
      deduplicationId: deduplicationIdOf(entry),
    };
    // The outbox does not know the type of a protobuf message, so it decodes the message as bytes. Publish these bytes
    // unchanged.
    const contentType = header["Content-Type"] === PROTOBUF ? PROTOBUF : undefined;
    return await this.#attempt(entry, (signal) => {
      const options = { id, metadata, ...form, signal, contentType, key };
      return publisher!.send(publisher!.prepare(topic, eventValue, options), provenance);
    });
  }

  /** Sends an entry to the broker with `send`, within the timeout, and returns the failure if there is one. */
  async #attempt(
    entry: OutboxEntry,
    send: (signal: AbortSignal) => Promise<unknown>,
  ): Promise<PublishFailure | undefined> {
    const timeout = new AbortController();
    const bytes = entry.event!.body.length;
    this.#runningPublications.set(timeout, entry);
    this.#recordProgress(bytes);
    try {
      await send(timeout.signal);
      return undefined;
    } catch (thrown) {
      if (thrown instanceof WrongBrokerError) return { error: thrown, kind: "misdirected" };
      return { error: MuonError.from(thrown), kind: isPermanentError(thrown) ? "refused" : "passing" };
    } finally {
      this.#runningPublications.delete(timeout);
      this.#recordProgress(-bytes);
    }
  }

  #recordProgress(bytes: number): void {
    this.#runningBytes += bytes;
    this.#lastProgressAt = this.#context.system.clock.now();
    if (this.#runningPublications.size === 0) {
      this.#timer?.cancel();
      this.#lossListener?.[Symbol.dispose]();
      this.#timer = this.#lossListener = undefined;
      return;
    }
    this.#lossListener ??= this.#leases.onLoss((lane) => this.#abortLane(lane));
    if (this.#timer === undefined) this.#checkTimeout();
  }

  /**
   * Aborts all running publications once none has begun or ended within the timeout. One timer serves all events,
   * because events at the end of a long queue must not time out while the queue is moving.
   */
  #checkTimeout(): void {
    const { clock } = this.#context.system;
    const timeLeft = this.#lastProgressAt + PUBLISH_TIMEOUT + timeToSend(this.#runningBytes) - clock.now();
    this.#timer = timeLeft > 0 ? clock.after(timeLeft, () => this.#checkTimeout()) : undefined;
    if (timeLeft > 0) return;
    const timeoutError = new MuonError("deadline_exceeded", "The broker does not respond", {
      id: "muon.outbox",
    });
    for (const timeout of this.#runningPublications.keys()) timeout.abort(timeoutError);
  }

  /** Aborts the publications of a lane, because its next relay may publish newer events before they arrive. */
  #abortLane(lostLane: string): void {
    const error = new MuonError("aborted", "The relay has lost its lease before the broker responded", {
      id: "muon.outbox",
    });
    for (const [publication, { lane }] of this.#runningPublications) {
      if (lane === lostLane) publication.abort(error);
    }
  }
}

/**
 * Returns what all relays call an entry, and no other entry. The write's id is needed because users' ids repeat, and a
 * restore turns positions back. The position makes an event that enters a lane again a new one, and keeps the broker's
 * index in order.
 */
function deduplicationIdOf({ order, event }: OutboxEntry): string | undefined {
  const writeId = event!.header[WRITE_ID_HEADER];
  return writeId && `${order}.${writeId}`;
}

function missingRouteError(topic: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `The event is for the external topic "${topic}", and waits for a process that lists this topic in --external_topics`,
    { id: "muon.outbox" },
  );
}

function decodeFailureOf(cause: unknown): PublishFailure {
  const error = MuonError.from(cause);
  // An event in a newer format is not damaged: a process of a newer release can publish it.
  if (isNewerFormat(cause)) return { error, kind: "passing" };
  return {
    error: new MuonError("data_loss", `Cannot read the event: ${error.detail}`, { cause }),
    kind: "damaged",
  };
}

/** Whether an error is permanent, so that the same event would be refused again. */
export function isPermanentError(thrown: unknown): boolean {
  return thrown instanceof RefusedMessage || thrown instanceof TypeError || thrown instanceof RangeError ||
    PERMANENT_STATUSES.has(MuonError.from(thrown).status);
}
