/**
 * Publishes events through the broker.
 *
 * @module
 */

import { type Broker, type Message, RefusedMessage } from "../../broker/broker.ts";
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
import { FENCE, Metadata } from "../../base/model/metadata.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import { checkNames } from "../../base/model/policy.ts";
import { type AnySchema, schemaProblem } from "../../base/schema/schema.ts";
import { Senders } from "../../base/model/senders.ts";
import { type SpanRecorder, withinSpan } from "../../base/model/span.ts";
import { isSampled, type Traced, TRACEPARENT, traces, validTraceparent } from "../../base/model/trace.ts";
import { withoutNull } from "../../base/util/without_null.ts";
import type { Parent } from "../../server/server_call.ts";
import { StatsTable } from "../../base/model/stats_table.ts";
import { isReservedHeader } from "./event_codec.ts";
import {
  ACCOUNT_HEADER,
  eventCredentials,
  hasCredentials,
  inheritedAccount,
  type Sealed,
  stripCredentials,
  VOUCHED,
  type Vouched,
} from "../credentials.ts";
import { eventInvocation, interceptEvent } from "./event_interceptors.ts";
import { checkGuarantees } from "./guarantees.ts";
import { type FindElsewhere, WrongBrokerError } from "./other_brokers.ts";
import type { Outboxes } from "../outboxes.ts";
import { PassedEvent } from "./passed_event.ts";
import { type RecordForm, recordFormOf, withOwnHeaders } from "./record_options.ts";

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
  /** Log. */
  readonly log: Logger;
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

/** @throws {TypeError} If an option is unknown, or `signal` is no AbortSignal. */
function checkPublishOptions(given: (PublishOptions & { readonly parent?: Parent | undefined }) | undefined) {
  if (typeof given !== "object" || given === null) return checkNames(given, PUBLISHING);
  // `durable` is an option of subscriptions. `publish` throws a more helpful error for `durable: true`.
  const { parent: _, durable: _durable, ...options } = given as typeof given & { readonly durable?: unknown };
  checkNames(options, PUBLISHING);
  const { id, signal } = options;
  if (id !== undefined && id !== null) checkEventId(id, 'Option "id" of publish');
  if (signal === undefined || signal === null || typeof signal.addEventListener === "function") return;
  throw new TypeError(
    `Option "signal" of publish must be an AbortSignal: current value is ${valueText(signal)}`,
  );
}

/** How often publishing makes a process read the registry, in ms. An outbox must lose no event, so it reads more often. */
const LOOK_ELSEWHERE = { direct: 60_000, relayed: 5_000 };

const NO_OPTIONS: PublishOptions & { readonly parent?: undefined } = {};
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
  async publish(
    topic: string | Topic,
    event: unknown,
    given?: PublishOptions & { readonly parent?: Parent | undefined },
  ): Promise<Receipt> {
    const { system, codecs, interceptors, recorder } = this.#options;
    const options = given === undefined || given === null ? NO_OPTIONS : withoutNull(takeOptions(given));
    const name = typeof topic === "string" ? topic : topic?.name;
    checkTopicName(name);
    const problem = typeof topic === "string" ? undefined : schemaProblem(topic, "schema");
    if (problem !== undefined) throw new TypeError(`publish on "${name}": ${problem}`);
    checkSingleTopic(name);
    if ((options as { readonly durable?: unknown }).durable === true) {
      throw new TypeError(
        `Cannot publish to "${name}" with durable: true: it is an option of subscriptions, which say whether events are ` +
          "kept for them",
      );
    }
    checkPublishOptions(given);
    if (brokerOf(this.#options.broker, name).name === NO_BROKER && !isSystemTopic(name)) {
      throw noBrokerError(`An event on "${name}"`);
    }
    const form = recordFormOf(event, options, options.contentType);
    const isExternal = externalBrokerOf(this.#options.broker, name) !== undefined;
    const at = options.delay === undefined && options.at === undefined
      ? undefined
      : this.#dueTime(name, options);
    const vouched = (given as { readonly [VOUCHED]?: Vouched } | undefined)?.[VOUCHED];
    // An outbox has checked its event at the write, and must publish whatever it has stored.
    if ((options.key !== undefined || options.required) && !vouched?.relayed) {
      checkGuarantees(brokerOf(this.#options.broker, name), name, options);
    }
    const own = Metadata.from(options.metadata);
    const { parent } = options;
    const outer = parent?.signal;
    const signal = options.signal && outer
      ? AbortSignal.any([options.signal, outer])
      : options.signal ?? outer;
    if (outer?.aborted) throw endedContext(canceled(outer.reason), "muon.client");
    if (signal?.aborted) throw canceled(signal.reason);
    const metadata = parent === undefined ? own : parent.forwarded.without(FENCE).with(own);
    const caller = validTraceparent(metadata.get(TRACEPARENT));
    const isRecorded = recorder?.samples(caller === undefined ? undefined : isSampled(caller));
    const service = parent?.invocation?.service ?? "";
    const span = isRecorded
      ? recorder?.open({ kind: "producer", service, endpoint: name }, caller, metadata)
      : undefined;
    const started = system.clock.now();
    const invocation = eventInvocation(name, event, {
      metadata: span === undefined ? metadata : withinSpan(metadata, span),
      parent,
      signal,
      use: this.#options.use,
    });
    const id = options.id ?? uuid(system.entropy);
    // Let muon's own events through. They report a write that has happened, and on workerd an outbox relays in the async
    // context that has opened its store.
    if (!vouched?.relayed && !name.startsWith("muon.")) {
      refuseRepeatedEffect(
        `publish on ${name}`,
        "Pass { publish: event(topic, value) } to the write",
      );
    }
    const occurrence = at === undefined ? vouched?.occurrence : occurrenceOf(at, uuid(system.entropy));
    const schema = typeof topic === "string" ? undefined : topic.schema;
    const passed = new PassedEvent(event, {
      topic: { name, schema },
      codecs,
      contentType: options.contentType,
      form,
      isExternal,
    });
    const send: Handler = (final) =>
      this.#send(final, { id, schema, passed, options, form, signal, vouched, at, occurrence });
    const handle = interceptors.length === 0 || vouched?.intercepted
      ? send
      : interceptEvent(interceptors, send, { invocation, passed });
    // Schemas, interceptors and brokers may ignore the signal, so `untilAborted` ends the wait for them.
    try {
      // If an interceptor enters a value in an `AsyncLocalStorage`, it is valid for this event only, not for the code
      // after `publish`.
      const run = captureContext(system.platform);
      const receipt = await untilAborted(Promise.resolve(run(handle, invocation)), signal) as Receipt;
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
      if (vouched?.relayed) this.countOutbox(name, "relayed");
    }
  }

  /**
   * Deletes an event that is not due yet, in the broker and in the outboxes, and returns whether there was one. A
   * failure counts only if the event was not found elsewhere.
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
    const inOutboxes = (await this.#options.outboxes?.())?.cancel(name, id) ?? [];
    const inBroker = broker.cancel?.(name, id) ?? Promise.reject(this.#noSchedule(name));
    const results = await Promise.allSettled([inBroker, ...inOutboxes]);
    if (results.some((result) => result.status === "fulfilled" && result.value)) return true;
    const hasOutbox = results.slice(1).some((result) =>
      result.status === "rejected" || result.value === false
    );
    for (const result of results) {
      if (result.status === "fulfilled") continue;
      if (!hasOutbox || MuonError.from(result.reason).status !== "unimplemented") throw result.reason;
    }
    return false;
  }

  /** A broker that cannot wait refuses every time, also one that has come: otherwise it would fail only now and then. */
  #dueTime(topic: string, options: PublishOptions): number | undefined {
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

  /** Throws if a topic has queues only on other brokers. A subscription without a queue may have heard the event. */
  async #checkElsewhere(
    topic: string,
    { receipt, vouched }: { readonly receipt?: Receipt; readonly vouched?: Vouched | undefined },
  ): Promise<void> {
    const { findElsewhere, broker } = this.#options;
    const maxAge = vouched?.relayed ? LOOK_ELSEWHERE.relayed : LOOK_ELSEWHERE.direct;
    const other = await findElsewhere?.(topic, { maxAge, isUnheard: receipt?.accepted === 0 });
    if (other === undefined) return;
    throw new WrongBrokerError(topic, { own: broker.name, other, wasHeard: Boolean(receipt?.accepted) });
  }

  async #send(
    invocation: Invocation,
    { id, schema, passed, options, form, signal, vouched, at, occurrence }: {
      readonly id: string;
      readonly schema: AnySchema | undefined;
      readonly passed: PassedEvent;
      readonly options: PublishOptions;
      readonly form: RecordForm | undefined;
      readonly signal: AbortSignal | undefined;
      readonly vouched: Vouched | undefined;
      readonly at: number | undefined;
      readonly occurrence: string | undefined;
    },
  ): Promise<Receipt> {
    const { use, system: { clock } } = this.#options;
    const name = invocation.endpoint;
    const broker = brokerOf(this.#options.broker, name);
    const isExternal = externalBrokerOf(this.#options.broker, name) !== undefined;
    // The event's own values are sent, not the result of the validation: each subscriber parses it with its own schema,
    // which may add defaults and brands.
    const checking = passed.check();
    if (schema !== undefined || hasCredentials(invocation.metadata)) passed.keep();
    if (schema !== undefined) await checking;
    const sealed: Sealed = hasCredentials(invocation.metadata) && vouched?.keep !== true && !isExternal
      ? await invocation.use(eventCredentials).seal(invocation.metadata, invocation.parent)
      : { metadata: invocation.metadata, account: inheritedAccount(invocation.parent) };
    const account = vouched?.account ?? sealed.account;
    let metadata = sealed.metadata.traced(this.#traces).toJSON();
    for (const key of Object.keys(metadata)) if (isReservedHeader(key)) throw clash(key);
    const { header, body } = passed.encoded();
    Object.assign(metadata, header);
    if (isExternal) metadata = stripCredentials(metadata, { use, isExternal });
    if (form?.headers !== undefined) {
      metadata = withOwnHeaders(metadata, stripCredentials(form.headers, { use, isExternal }));
    }
    const message: Message = { id, header: metadata, body, key: options.key };
    metadata["Micro-Topic"] = name;
    metadata["Micro-Id"] = id;
    // The server of an external topic has a time of its own for each record.
    if (!isExternal) metadata[TIME_HEADER] = `${Math.floor(Math.max(at ?? 0, clock.wall()))}`;
    if (occurrence !== undefined) metadata[OCCURRENCE_HEADER] = occurrence;
    if (account !== undefined) metadata[ACCOUNT_HEADER] = account;
    if (broker.learnAbilities && (options.key !== undefined || options.required) && !vouched?.relayed) {
      await broker.learnAbilities();
      checkGuarantees(broker, name, options);
    }
    if (at !== undefined) await this.#checkElsewhere(name, {});
    // A topic and an id name one timer, so this one replaces that of a write. The order matters: an outbox that still
    // has such a timer deletes the broker's.
    if (at !== undefined && options.id !== undefined && !isSystemTopic(name)) {
      await Promise.all((await this.#options.outboxes?.())?.cancel(name, id) ?? []);
    }
    const receipt = await broker.publish(
      name,
      message,
      at !== undefined
        ? { signal, at, delay: options.delay }
        : vouched?.inSequence === undefined
        ? { signal }
        : { signal, inSequence: vouched.inSequence },
    );
    if (at === undefined && !isExternal && this.#options.findElsewhere) {
      await this.#checkElsewhere(name, { receipt, vouched });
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
}

function clash(key: string): MuonError {
  return new MuonError(
    "invalid_argument",
    `metadata "${key}" cannot be sent with an event, because the header of that name has another meaning: rename it`,
    { id: "muon.client", notProcessed: true },
  );
}
