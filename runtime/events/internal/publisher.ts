/**
 * Publishes events through the broker.
 *
 * @module
 */

import { type Broker, type InSequence, type Message, RefusedMessage } from "../../broker/broker.ts";
import type { PublishOptions, Receipt } from "../../base/model/call.ts";
import { CallStats } from "../../base/model/call_stats.ts";
import { canceled } from "../../client/pending_call.ts";
import type { Codecs } from "../../codec/codecs.ts";
import type { Topic } from "../../base/model/context.ts";
import { checkSingleTopic, checkTopicName } from "../../base/model/definition.ts";
import { captureContext } from "../../base/system/async_context.ts";
import { checkEventId, dueTime, NO_BROKER } from "../../base/model/event.ts";
import { brokersInsteadOf, OCCURRENCE_HEADER, occurrenceOf, TIME_HEADER } from "../../broker/rules.ts";
import { isSystemTopic, noBrokerError } from "../../broker/no_broker.ts";
import { brokerOf, externalBrokerOf } from "../../broker/routes.ts";
import { uuid } from "../../base/system/entropy.ts";
import { endedContext } from "../../base/model/ended_context.ts";
import { MuonError, ofCall, valueText } from "../../base/model/errors.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { Handler, Interceptor, Invocation } from "../../base/model/interceptor.ts";
import { refuseRepeatedEffect } from "../../base/model/repeated_function.ts";
import { takeOptions } from "../../base/model/passed_value.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import type { System } from "../../base/system/platform.ts";
import { checkNames } from "../../base/model/policy.ts";
import { schemaProblem } from "../../base/schema/schema.ts";
import { Senders } from "../../base/model/senders.ts";
import { type SpanRecorder, withinSpan } from "../../base/model/span.ts";
import { isSampled, type Traced, TRACEPARENT, traces, validTraceparent } from "../../base/model/trace.ts";
import { withoutNull } from "../../base/util/without_null.ts";
import { StatsTable } from "../../base/model/stats_table.ts";
import { checkMetadataKeys, type EventTopic } from "./event_codec.ts";
import {
  ACCOUNT_HEADER,
  eventCredentials,
  hasCredentials,
  inheritedAccount,
  type Sealed,
  stripCredentials,
} from "../credentials.ts";
import { eventInvocation, interceptEvent } from "./event_interceptors.ts";
import { checkGuarantees } from "./guarantees.ts";
import { type FindElsewhere, WrongBrokerError } from "./other_brokers.ts";
import type { Outboxes } from "../outboxes.ts";
import {
  initialMetadataOf,
  type PreparedEvent,
  prepareEvent,
  type PublishOptionsWithParent,
} from "./prepared_event.ts";
import { withOwnHeaders } from "./record_options.ts";
import { cancelTimer, setTimer } from "./timers.ts";

/** Options of {@link Publisher}. */
export interface PublisherOptions {
  /** Carries the events. */
  readonly broker: Broker;
  /** Finds the subscribers on other brokers. @default {none are known} */
  readonly findElsewhere?: FindElsewhere | undefined;
  /** Encode events. */
  readonly codecs: Codecs;
  /** Random numbers for ids, and async contexts. */
  readonly system: System;
  /** Records the events of sampled traces, and those that fail. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** Run around each publication, outermost first. */
  readonly interceptors: readonly Interceptor[];
  /** Returns a resource, for interceptors. */
  readonly use: Invocation["use"];
  /** Returns the outboxes that may hold timers. @default {there are none} */
  readonly outboxes?: () => Promise<Outboxes>;
}

const PUBLISH_OPTIONS: Readonly<Record<keyof PublishOptions, true>> = {
  id: true,
  metadata: true,
  contentType: true,
  headers: true,
  raw: true,
  tombstone: true,
  signal: true,
  key: true,
  required: true,
  delay: true,
  at: true,
};

/** @throws {TypeError} If the topic's name is invalid or a pattern, or its schema is invalid. */
function checkedTopic(topic: string | Topic): EventTopic {
  const name = typeof topic === "string" ? topic : topic?.name;
  checkTopicName(name);
  const problem = typeof topic === "string" ? undefined : schemaProblem(topic, "schema");
  if (problem !== undefined) throw new TypeError(`publish on "${name}": ${problem}`);
  checkSingleTopic(name);
  return { name, schema: typeof topic === "string" ? undefined : topic.schema };
}

/** @throws {TypeError} If an option is unknown, or `signal` is no AbortSignal. */
function checkPublishOptions(topic: string, given: PublishOptionsWithParent | undefined): void {
  if (typeof given !== "object" || given === null) return checkNames(given, PUBLISHING);
  const { parent: _, durable, ...options } = given as typeof given & { readonly durable?: unknown };
  if (durable === true) {
    throw new TypeError(
      `Cannot publish to "${topic}" with durable: true: it is an option of subscriptions, which say whether events are ` +
        "kept for them",
    );
  }
  checkNames(options, PUBLISHING);
  const { id, signal } = options;
  if (id !== undefined && id !== null) checkEventId(id, 'Option "id" of publish');
  if (signal === undefined || signal === null || typeof signal.addEventListener === "function") return;
  throw new TypeError(
    `Option "signal" of publish must be an AbortSignal: current value is ${valueText(signal)}`,
  );
}

/** Returns the signal that ends a publication. Throws if it is aborted already. */
function signalOf({ signal: own, parent }: PublishOptionsWithParent): AbortSignal | undefined {
  const outer = parent?.signal;
  if (outer?.aborted) throw endedContext(canceled(outer.reason), "muon.client");
  if (own?.aborted) throw canceled(own.reason);
  return own && outer ? AbortSignal.any([own, outer]) : own ?? outer;
}

/**
 * What muon's own code, such as an outbox or the gateway, has established about an event. It is a parameter of
 * {@link Publisher.send} and never an option of `publish`, so that no caller can claim an account.
 */
export interface Provenance {
  /** The value of the event's {@link ACCOUNT_HEADER}; `undefined`: the account of its token, or of its parent. */
  readonly account: string | undefined;
  /** Whether the credentials in its metadata stay there. @default {false} */
  readonly keepsCredentials?: boolean;
  /** Whether it comes from an outbox, so that any process may have written it. @default {false} */
  readonly isRelayed?: boolean;
  /** Whether the interceptors have run when it was written, and so do not run again. @default {false} */
  readonly isIntercepted?: boolean;
  /** The id that distinguishes timers with the same event id. @default {only a delayed event gets one} */
  readonly occurrence?: string | undefined;
  /** The events that an outbox publishes together, among which it keeps its order. @default {it goes alone} */
  readonly inSequence?: InSequence | undefined;
  /** Lets the broker drop the copies that other relays of the outbox send. @default {each copy is stored} */
  readonly deduplicationId?: string | undefined;
}

/** What stays the same while an event is sent, however often an interceptor passes it on. */
interface Sending {
  readonly prepared: PreparedEvent;
  readonly provenance: Provenance;
  readonly id: string;
  readonly signal: AbortSignal | undefined;
  /** When a delayed event is due, in ms since the epoch. */
  readonly at: number | undefined;
  readonly occurrence: string | undefined;
}

/** How often publishing makes a process read the registry, in ms. An outbox must lose no event, so it reads more often. */
const LOOK_ELSEWHERE = { direct: 60_000, relayed: 5_000 };

const NO_OPTIONS: PublishOptions = {};
const FROM_PROGRAM: Provenance = { account: undefined };
const PUBLISHING = { names: Object.keys(PUBLISH_OPTIONS), of: "publish" } as const;

/** What a process has counted for a topic. */
export interface TopicStats {
  /** Name of the topic. */
  readonly topic: string;
  /** Its publications to the broker. */
  readonly stats: CallStats;
  /** The services that published its events, or wrote them to outboxes. */
  readonly senders: Senders;
  /** The events that the process wrote to outboxes, and its publications from outboxes. @default {there are none} */
  outbox?: { written: number; relayed: number };
}

/** Publishes events. */
export class Publisher {
  readonly #options: PublisherOptions;
  readonly #stats = new StatsTable<TopicStats>((topic) => ({
    topic,
    stats: new CallStats(),
    senders: new Senders(),
  }));
  readonly #traces: Traced;

  constructor(options: PublisherOptions) {
    this.#options = options;
    this.#traces = traces(options.system.entropy);
  }

  /** Counts of publications by topic. */
  get stats(): Iterable<TopicStats> {
    return this.#stats.values();
  }

  /** Counts an event that this process has written to an outbox, or has published from an outbox. */
  countOutbox(topic: string, what: "written" | "relayed", writer?: string): void {
    const counts = this.#stats.of(topic, false);
    counts.senders.count(writer);
    counts.outbox ??= { written: 0, relayed: 0 };
    counts.outbox[what]++;
  }

  /**
   * Publishes an event.
   *
   * @throws {TypeError} If the topic's name is invalid or a pattern, or an option is wrong.
   * @throws {MuonError} `invalid_argument`, if the event does not fit the topic's schema or cannot be encoded, or if a
   * metadata key is a reserved header name; `unavailable`, if the event is `required` and no subscriber accepted it;
   * `unimplemented`, if the broker cannot honour `key` or `required`; the broker's error, if it does not accept the
   * message.
   */
  publish(topic: string | Topic, event: unknown, options?: PublishOptionsWithParent): Promise<Receipt> {
    try {
      const prepared = this.prepare(topic, event, options);
      return this.send(prepared);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Checks the arguments of `publish`, and prepares the event. Send it at once, before its value can change. */
  prepare(givenTopic: string | Topic, event: unknown, given?: PublishOptionsWithParent): PreparedEvent {
    const { broker, codecs } = this.#options;
    const topic = checkedTopic(givenTopic);
    checkPublishOptions(topic.name, given);
    if (brokerOf(broker, topic.name).name === NO_BROKER && !isSystemTopic(topic.name)) {
      throw noBrokerError(`An event on "${topic.name}"`);
    }
    const options = given === undefined || given === null ? NO_OPTIONS : withoutNull(takeOptions(given));
    return prepareEvent(event, { topic, options, codecs, contentType: options.contentType, broker });
  }

  /** Sends an event through the interceptors to the broker, and records the outcome. */
  async send(prepared: PreparedEvent, provenance: Provenance = FROM_PROGRAM): Promise<Receipt> {
    const { system, recorder } = this.#options;
    const { topic: { name }, options } = prepared.settings;
    const sending = this.#begin(prepared, provenance);
    const metadata = initialMetadataOf(options, options.parent);
    const caller = validTraceparent(metadata.get(TRACEPARENT));
    const service = options.parent?.invocation?.service ?? "";
    const span = recorder?.samples(caller === undefined ? undefined : isSampled(caller))
      ? recorder.open({ kind: "producer", service, endpoint: name }, caller, metadata)
      : undefined;
    const started = system.clock.now();
    try {
      const tracedMetadata = span === undefined ? metadata : withinSpan(metadata, span);
      const receipt = await this.#intercept(sending, tracedMetadata);
      const { stats, senders } = this.#stats.of(name, receipt?.accepted > 0);
      stats.ok++;
      senders.count(service);
      span?.end();
      return receipt;
    } catch (error) {
      const { status, detail } = MuonError.from(error);
      const { stats, senders } = this.#stats.of(name, false);
      stats.fail(status);
      senders.count(service, status);
      if (span !== undefined) span.end({ status, detail });
      else {
        const ms = system.clock.now() - started;
        recorder?.keep({ kind: "producer", service, endpoint: name, status, detail, ms }, caller);
      }
      throw error instanceof MuonError
        ? ofCall(error instanceof RefusedMessage || error instanceof WrongBrokerError ? error : error.at({}))
        : error;
    } finally {
      if (provenance.isRelayed) this.countOutbox(name, "relayed");
    }
  }

  /**
   * Deletes an event that is not due yet, in the broker and in the outboxes, and returns whether there was one.
   *
   * @throws {TypeError} If the topic or the id is invalid.
   * @throws {MuonError} `unimplemented`, if neither the broker nor an outbox keeps events for later.
   */
  async cancel(topic: string | Pick<Topic, "name">, id: string): Promise<boolean> {
    const name = typeof topic === "string" ? topic : topic?.name;
    checkTopicName(name);
    checkEventId(id, "The id of an event");
    refuseRepeatedEffect(`cancel an event on ${name}`);
    const broker = brokerOf(this.#options.broker, name);
    const outboxes = await this.#options.outboxes?.();
    const wasFound = await cancelTimer({ topic: name, id }, { broker, outboxes }).catch((error) => {
      throw error instanceof MuonError ? ofCall(error.at({})) : error;
    });
    if (wasFound === undefined) throw this.#noSchedule(name);
    return wasFound;
  }

  /** Refuses an event that cannot be sent here and now, and fixes its identity and its time. */
  #begin(prepared: PreparedEvent, provenance: Provenance): Sending {
    const { broker, system: { entropy } } = this.#options;
    const { topic: { name }, options } = prepared.settings;
    const at = this.#dueTime(name, options);
    if (needsGuarantees(options, provenance)) checkGuarantees(brokerOf(broker, name), name, options);
    const signal = signalOf(options);
    // Let muon's own events through. They report a write that has happened, and on workerd an outbox relays in the async
    // context that has opened its store.
    if (!provenance.isRelayed && !name.startsWith("muon.")) {
      refuseRepeatedEffect(`publish on ${name}`, "Pass { publish: event(topic, value) } to the write");
    }
    const id = options.id ?? uuid(entropy);
    const occurrence = at === undefined ? provenance.occurrence : occurrenceOf(at, uuid(entropy));
    return { prepared, provenance, id, signal, at, occurrence };
  }

  /** A broker that cannot wait refuses every time, also one that has come: otherwise it would fail only now and then. */
  #dueTime(topic: string, options: PublishOptions): number | undefined {
    if (options.delay === undefined && options.at === undefined) return undefined;
    const { broker, system } = this.#options;
    const at = dueTime(options, system.clock.wall());
    if (brokerOf(broker, topic).can?.schedule !== true) throw this.#noSchedule(topic);
    if (options.required) throw new TypeError("An event for later cannot be required");
    return at;
  }

  #noSchedule(topic: string): MuonError {
    const { broker } = this.#options;
    const detail = externalBrokerOf(broker, topic) === undefined
      ? `The ${broker.name} broker keeps no events for later on "${topic}". Use an outbox${
        brokersInsteadOf(broker, "schedule")
      }`
      : `The external topic "${topic}" keeps no events for later. Use an outbox`;
    return new MuonError("unimplemented", detail, { id: "muon.client", notProcessed: true });
  }

  /** Runs the interceptors around {@link Publisher.#deliver}, unless they have run at the event's write. */
  #intercept(sending: Sending, metadata: Metadata): Promise<Receipt> {
    const { system, interceptors, use } = this.#options;
    const { prepared, provenance, signal } = sending;
    const { topic, options: { parent } } = prepared.settings;
    const invocation = eventInvocation(topic.name, { metadata, parent, signal, use });
    const deliver: Handler = (final) => this.#deliver(final, sending);
    const handle = interceptors.length === 0 || provenance.isIntercepted
      ? deliver
      : interceptEvent(interceptors, deliver, { invocation, prepared });
    // If an interceptor enters a value in an `AsyncLocalStorage`, it is valid for this event only, not for the code
    // after `publish`.
    const run = captureContext(system.platform);
    // Schemas, interceptors and brokers may ignore the signal, so `untilAborted` ends the wait for them.
    return untilAborted(Promise.resolve(run(handle, invocation)), signal) as Promise<Receipt>;
  }

  /** Validates an event as the last interceptor has passed it on, replaces its credentials, and gives it to the broker. */
  async #deliver(invocation: Invocation, sending: Sending): Promise<Receipt> {
    const { prepared, provenance, id, signal, at } = sending;
    const { topic: { schema }, options } = prepared.settings;
    const { endpoint: name, parent } = invocation;
    const broker = brokerOf(this.#options.broker, name);
    const isExternal = externalBrokerOf(this.#options.broker, name) !== undefined;
    // The event's own values are sent, not the result of the validation: each subscriber parses it with its own schema,
    // which may add defaults and brands.
    const checking = prepared.check();
    if (schema !== undefined || hasCredentials(invocation.metadata)) prepared.keep();
    if (schema !== undefined) await checking;
    const sealed: Sealed = hasCredentials(invocation.metadata) && !provenance.keepsCredentials && !isExternal
      ? await invocation.use(eventCredentials).seal(invocation.metadata, parent)
      : { metadata: invocation.metadata, account: inheritedAccount(parent) };
    const message = this.#messageOf(sending, sealed, name, isExternal);
    if (broker.learnAbilities && needsGuarantees(options, provenance)) {
      await broker.learnAbilities();
      checkGuarantees(broker, name, options);
    }
    // Check first, because a broker would store a refused event, and give it to the topic's first queue.
    const checksElsewhere = !isExternal && this.#options.findElsewhere !== undefined;
    if (checksElsewhere) await this.#checkElsewhere(name, provenance, { isUnheard: false });
    if (at !== undefined) {
      // Only a timer whose id the program has chosen can have a namesake in an outbox.
      const outboxes = options.id === undefined || isSystemTopic(name)
        ? undefined
        : await this.#options.outboxes?.();
      return await setTimer({ topic: name, at, message }, { broker, outboxes, signal, delay: options.delay });
    }
    const { isRelayed, inSequence, deduplicationId } = provenance;
    const receipt = await broker.publish(
      name,
      message,
      isRelayed ? { signal, inSequence, deduplicationId } : { signal },
    );
    if (checksElsewhere && receipt.accepted === 0) {
      await this.#checkElsewhere(name, provenance, { isUnheard: true });
    }
    if (options.required && receipt.accepted === 0) {
      throw new MuonError(
        "unavailable",
        `Nobody took the event ${id} on ${name}, and it was required: the ${broker.name} broker knows no subscriber, ` +
          `or none could be reached`,
        { id: "muon.client", notProcessed: true },
      );
    }
    return receipt;
  }

  #messageOf(sending: Sending, sealed: Sealed, topic: string, isExternal: boolean): Message {
    const { use, system: { clock } } = this.#options;
    const { prepared, provenance: { account = sealed.account }, id, at, occurrence } = sending;
    const { form, options } = prepared.settings;
    let header = sealed.metadata.traced(this.#traces).toJSON();
    checkMetadataKeys(header);
    const encoded = prepared.encoded();
    Object.assign(header, encoded.header);
    if (isExternal) header = stripCredentials(header, { use, isExternal });
    if (form?.headers !== undefined) {
      header = withOwnHeaders(header, stripCredentials(form.headers, { use, isExternal }));
    }
    header["Micro-Topic"] = topic;
    header["Micro-Id"] = id;
    // The server of an external topic has a time of its own for each record.
    if (!isExternal) header[TIME_HEADER] = `${Math.floor(Math.max(at ?? 0, clock.wall()))}`;
    if (occurrence !== undefined) header[OCCURRENCE_HEADER] = occurrence;
    if (account !== undefined) header[ACCOUNT_HEADER] = account;
    return { id, header, body: encoded.body, key: options.key };
  }

  /** Throws if a topic has queues only on other brokers. */
  async #checkElsewhere(
    topic: string,
    { isRelayed }: Provenance,
    { isUnheard }: { readonly isUnheard: boolean },
  ): Promise<void> {
    const { findElsewhere, broker } = this.#options;
    const maxAge = isRelayed ? LOOK_ELSEWHERE.relayed : LOOK_ELSEWHERE.direct;
    const other = await findElsewhere?.(topic, { maxAge, isUnheard });
    if (other === undefined) return;
    throw new WrongBrokerError(topic, { own: broker.name, other });
  }
}

/** An outbox has checked the guarantees of its event at the write, and must publish whatever it has stored. */
function needsGuarantees({ key, required }: PublishOptions, { isRelayed }: Provenance): boolean {
  return (key !== undefined || Boolean(required)) && !isRelayed;
}
