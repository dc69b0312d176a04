/**
 * Publishes events of an outbox in their order, without waiting for the broker's response to each.
 *
 * An event passes the program's interceptors like any other. The next event begins only when the broker has given this one
 * its place in a batch, or has stored it. So slow interceptors, and brokers without batches, keep the order, too.
 *
 * @module
 */

import { type InSequence, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { OCCURRENCE_HEADER } from "../../../runtime/broker/event_identity.ts";
import { externalBrokerOf } from "../../../runtime/broker/routes.ts";
import { PROTOBUF } from "../../../runtime/codec/codec.ts";
import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { timeToSend } from "../../../runtime/engine_support/silence.ts";
import { decodeEvent, metadataOf } from "../../../runtime/events/event_codec.ts";
import { ACCOUNT_HEADER, hasCredentials, VOUCHED } from "../../../runtime/events/event_credentials.ts";
import { partsOf } from "../../../runtime/mesh/own_parts.ts";
import { MuonError, type Status } from "../../../runtime/model/errors.ts";
import type { ResourceContext } from "../../../runtime/model/resource.ts";
import { isNewerFormat } from "../../../runtime/model/stored_format.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import { splitForm } from "../record_form.ts";
import type { WaitingEvent } from "../waiting_event.ts";

/** How long a broker may take for its next response, in ms. Large events also get time to reach the broker. */
export const PUBLISH_TIMEOUT = 5_000;

/** How old the records may be that show an event's subscribers on another broker, in ms. */
const RECORD_AGE = 5_000;

/** Statuses of events that would be refused again. */
const FINAL: ReadonlySet<Status> = new Set([
  "invalid_argument",
  "out_of_range",
  "unimplemented",
  "data_loss",
]);

/** Why an event was not published. */
export interface Failure {
  /** The error. */
  readonly error: MuonError;
  /** `passing`: another try may succeed. `refused`: this process will always fail. `damaged`: every process will. */
  readonly kind: "passing" | "refused" | "damaged";
  /** The broker of the event's subscribers, if that is why it is refused. @default {there is another reason} */
  readonly elsewhere?: string;
}

/** An event whose publication has begun. */
export interface Publication {
  /** Resolves when it has ended; with `undefined` if the event is published. */
  readonly failure: Promise<Failure | undefined>;
  /** Whether the broker has not responded yet, and keeps the next event behind this event. */
  readonly isQueued: boolean;
}

/** Events that the broker may store together. After a failure, the later events need a new instance. */
export class Publications {
  readonly #codecs: Codecs;
  readonly #context: Pick<ResourceContext, "caller" | "system">;
  readonly #running = new Set<AbortController>();
  /** The size of the running events. */
  #bytes = 0;
  /** When an event last began or ended, on the steady clock. */
  #lastChange = 0;
  #timer: Timer | undefined;

  constructor(codecs: Codecs, context: Pick<ResourceContext, "caller" | "system">) {
    this.#codecs = codecs;
    this.#context = context;
  }

  /** Begins to publish an event. Resolves when the next event may begin. `alone`: the event joins no batch. */
  begin(event: WaitingEvent, { alone }: { readonly alone: boolean }): Promise<Publication> {
    return new Promise((resolve) => {
      const queued = (): void => resolve({ failure, isQueued: true });
      // An interceptor or a broker may call back before `failure` has its value.
      const inSequence = { sequence: this, queued: (): void => void Promise.resolve().then(queued) };
      const failure = this.#publish(event, alone ? undefined : inSequence);
      void failure.then(() => resolve({ failure, isQueued: false }));
    });
  }

  async #publish(event: WaitingEvent, inSequence: InSequence | undefined): Promise<Failure | undefined> {
    const { id, topic, key, body } = event;
    let stored: ReturnType<typeof splitForm>;
    let value: unknown;
    try {
      const { form, header } = stored = splitForm(event.header);
      value = form.tombstone ? null : form.raw ? body : decodeEvent({ id, header, body }, this.#codecs);
    } catch (cause) {
      return unreadable(cause);
    }
    const { form: { external, ...form }, header } = stored;
    const isExternal = externalBrokerOf(partsOf(this.#context).broker, topic) !== undefined;
    if (external && !isExternal) return { error: withoutRoute(topic), kind: "passing" };
    const metadata = metadataOf(header);
    const vouched = {
      [VOUCHED]: {
        account: header[ACCOUNT_HEADER],
        keep: hasCredentials(metadata),
        occurrence: header[OCCURRENCE_HEADER],
        relayed: true,
        inSequence,
      },
    };
    const timeout = new AbortController();
    this.#running.add(timeout);
    this.#changed(body.length);
    try {
      const receipt = await this.#context.caller.publish(topic, value, {
        id,
        metadata,
        ...form,
        ...vouched,
        signal: timeout.signal,
        // Without its type, a protobuf message is decoded as bytes. They are published unchanged.
        ...(header["Content-Type"] === PROTOBUF ? { contentType: PROTOBUF } : {}),
        ...(key === undefined ? {} : { key }),
      });
      return receipt?.accepted === 0 && !isExternal ? await this.#unreached(topic) : undefined;
    } catch (thrown) {
      return { error: MuonError.from(thrown), kind: isFinal(thrown) ? "refused" : "passing" };
    } finally {
      this.#running.delete(timeout);
      this.#changed(-body.length);
    }
  }

  /** An event that nobody has taken counts as published, unless its durable subscribers use another broker. */
  async #unreached(topic: string): Promise<Failure | undefined> {
    const other = await partsOf(this.#context).findElsewhere?.(topic, RECORD_AGE);
    if (other === undefined) return undefined;
    const detail = `The subscriber ${other.service} uses the broker ${other.broker}`;
    const error = new MuonError("failed_precondition", detail, { id: "muon.outbox" });
    return { error, kind: "refused", elsewhere: other.broker };
  }

  #changed(bytes: number): void {
    this.#bytes += bytes;
    this.#lastChange = this.#context.system.clock.now();
    if (this.#running.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
    } else if (this.#timer === undefined) this.#watch();
  }

  /** One timer serves all events, because those at the end of a long queue must not time out while the queue moves. */
  #watch(): void {
    const { clock } = this.#context.system;
    const left = this.#lastChange + PUBLISH_TIMEOUT + timeToSend(this.#bytes) - clock.now();
    this.#timer = left > 0 ? clock.after(left, () => this.#watch()) : undefined;
    if (left > 0) return;
    const late = new MuonError("deadline_exceeded", "The broker does not respond", { id: "muon.outbox" });
    for (const timeout of this.#running) timeout.abort(late);
  }
}

function withoutRoute(topic: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `The event is for the external topic "${topic}", and waits for a process that lists this topic in --external_topics`,
    { id: "muon.outbox" },
  );
}

function unreadable(cause: unknown): Failure {
  const error = MuonError.from(cause);
  // A newer process can publish the event.
  if (isNewerFormat(cause)) return { error, kind: "passing" };
  return {
    error: new MuonError("data_loss", `Cannot read the event: ${error.detail}`, { cause }),
    kind: "damaged",
  };
}

/** Whether the event would be refused again. */
function isFinal(thrown: unknown): boolean {
  return thrown instanceof RefusedMessage || thrown instanceof TypeError || thrown instanceof RangeError ||
    FINAL.has(MuonError.from(thrown).status);
}
