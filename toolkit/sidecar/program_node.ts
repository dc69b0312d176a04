/**
 * Registers a program that serves JSON over HTTP as a node of a service.
 *
 * The registry record has the program's address, so calls do not pass through the sidecar. The sidecar runs a service
 * of the same name, which responds to `Debug` calls and receives events. The node's metadata `sidecar` holds the
 * address of that service.
 *
 * @module
 */

import { SERVICE_DEFAULTS } from "../../runtime/config/options.ts";
import { EVENT_TIMEOUT } from "../../runtime/events/events.ts";
import { brokerOf } from "../../runtime/broker/routes.ts";
import { ACCOUNT_HEADER, CARRIED_ACCOUNT } from "../../runtime/events/credentials.ts";
import { deadlineIn } from "../../runtime/base/system/phases.ts";
import { handlerOf } from "../../runtime/base/model/definition.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import type { CommandLine, CommandService, ServiceOverrides } from "../process/command_line.ts";
import { type Context, type Interceptor, MuonError, type ServiceDefinition } from "../../mod.ts";
import { type DeliveryResult, type ServiceRecord, sleep } from "../../plugin.ts";
import { UNREADY } from "../../runtime/base/model/record/readiness.ts";
import { JSON_CODEC } from "../../web/rest/json.ts";
import { encodeValue } from "../../runtime/transport/driver.ts";
import { isTransport } from "../../runtime/transport/http_calls.ts";
import { withoutOwnRecord } from "../cli/own_record.ts";
import { networkReason } from "../process/network_error.ts";
import { Semaphore } from "../../runtime/base/util/semaphore.ts";
import type { Workload } from "./internal/workload.ts";

/** How long callers need to learn from the registry that a node has left, in ms. */
const DEREGISTRATION_DELAY = 250;

/** Describes a program. */
export interface ProgramDescription {
  /** The name of the program's service. */
  readonly name: string;
  /** The URL at which the sidecar reaches the program, such as `http://127.0.0.1:5000`. */
  readonly url: string;
  /** The `host:port` at which callers reach the program. */
  readonly address: string;
  /** The program's methods, if they are known. */
  readonly endpoints: ServiceDefinition["endpoints"];
  /** For each topic, the program's HTTP path that receives its events. */
  readonly subscriptions: Readonly<Record<string, string>>;
  /**
   * The most events that the program handles at once, across all topics. If `undefined`, only the broker's limit for
   * each topic applies.
   */
  readonly concurrency: number | undefined;
  /** Tracks the events and calls that the sidecar sends to the program. */
  readonly workload: Workload;
}

/**
 * Represents a program as a node. Disposing it deregisters the program, and waits for the events that the program is
 * handling.
 */
export class ProgramNode implements AsyncDisposable {
  readonly #line: CommandLine;
  readonly #program: ProgramDescription;
  readonly #runningDeliveries = new Set<Promise<void>>();
  readonly #deliverySlots: Semaphore;
  #record: ServiceRecord | undefined;
  #registration: AsyncDisposable | undefined;
  /** Whether the program has failed its health check. Its stored events are then delivered to other nodes. */
  #isUnhealthy = false;
  /** Resolved while the program is registered. */
  #whenReady = Promise.withResolvers<void>();

  constructor(line: CommandLine, program: ProgramDescription) {
    this.#line = line;
    this.#program = program;
    this.#deliverySlots = new Semaphore(program.concurrency ?? Infinity);
  }

  /**
   * Creates the service that handles `Debug` calls and events for the program. Start that service before calling
   * {@link ProgramNode.register}.
   */
  async service(options: ServiceOverrides): Promise<CommandService> {
    const { name, url, endpoints, subscriptions, concurrency } = this.#program;
    const registry = withoutOwnRecord(await this.#line.registry(), (record) => this.#record = record);
    const checks: ServiceOverrides["checks"] = Object.keys(subscriptions).length === 0
      ? {}
      : { program: () => !this.#isUnhealthy };
    const attemptInterceptors = [callCountingInterceptor(this.#program)];
    const service = await this.#line.service({ ...options, name, registry, checks, attemptInterceptors });
    if (endpoints.length > 0) {
      const methods = endpoints.map(({ name: endpoint, member }) => [
        member,
        (input: unknown, context: Context) => context.call(name, endpoint, input, { address: url }),
      ]);
      service.handle(
        {
          name,
          version: "latest",
          handler: handlerOf(name),
          metadata: {},
          forward: [],
          endpoints,
          subscriptions: [],
        },
        Object.fromEntries(methods),
      );
    }
    // With a concurrency limit, turn off the subscription's timeout, because it would include the wait for a free slot.
    const limits = concurrency === undefined ? {} : { concurrency, timeout: Infinity };
    for (const [topic, path] of Object.entries(subscriptions)) {
      // A queue is durable if its broker can be. The program has no place to write `durable: false`.
      const broker = brokerOf(await this.#line.broker(), topic);
      const { durable, postpone } = broker.can;
      service.subscribe(topic, async (event, context): Promise<DeliveryResult> => {
        if (await this.#deliverEvent(path, { event, context })) return;
        // Leave the attempt uncounted only if the broker is durable and can postpone. Any other broker would deliver
        // the event to this node again and again.
        return { retry: 0, counted: !(concurrency !== undefined && durable && postpone) };
      }, { queue: name, durable, ...limits });
    }
    return service;
  }

  /**
   * Registers the program, and starts to deliver events to it.
   *
   * @throws {MuonError} If the registry does not accept the record.
   */
  async register(): Promise<void> {
    this.#isUnhealthy = false;
    this.#registration ??= await this.#line.keepRegistered(
      withProgramNode(this.#record!, this.#program.address),
    );
    this.#whenReady.resolve();
  }

  /**
   * Deregisters a program that is unhealthy. Events then go to a ready node, or wait until the program is registered
   * again.
   */
  deregister(): Promise<void> {
    this.#isUnhealthy = true;
    return this.#removeRegistration();
  }

  async #removeRegistration(): Promise<void> {
    const registration = this.#registration;
    if (registration === undefined) return;
    this.#registration = undefined;
    this.#whenReady = Promise.withResolvers();
    await registration[Symbol.asyncDispose]();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#registration === undefined) return;
    const { system: { clock }, options: { stopTimeout = SERVICE_DEFAULTS.stopTimeout } } = this.#line;
    await this.#removeRegistration();
    const whenFinished = Promise.allSettled([sleep(clock, DEREGISTRATION_DELAY), ...this.#runningDeliveries]);
    await untilAborted(whenFinished, AbortSignal.timeout(stopTimeout)).catch(() => {});
  }

  /**
   * Posts an event to the program once a concurrency slot is free. Returns `false` if the program is not registered in
   * time.
   */
  async #deliverEvent(path: string, delivery: Delivery): Promise<boolean> {
    const { url, workload } = this.#program;
    const { clock } = this.#line.system;
    const { signal, stopping } = delivery.context;
    for (;;) {
      if (this.#registration === undefined) {
        // Wait for the program to be registered. Failing at once would use up the event's attempts while the program
        // starts.
        using deadline = deadlineIn(clock, EVENT_TIMEOUT);
        const waitSignal = AbortSignal.any([signal, stopping, deadline.signal]);
        await untilAborted(this.#whenReady.promise, waitSignal).catch(() => {});
        if (this.#registration === undefined) return false;
      }
      using _slot = await this.#deliverySlots.take();
      if (this.#registration === undefined) continue;
      using deadline = deadlineIn(clock, EVENT_TIMEOUT);
      const waitSignal = AbortSignal.any([signal, deadline.signal]);
      const pendingPost = postEvent(new URL(url + path), delivery, { workload, signal: waitSignal });
      this.#runningDeliveries.add(pendingPost);
      await pendingPost.finally(() => this.#runningDeliveries.delete(pendingPost));
      return true;
    }
  }
}

/** Returns an interceptor that counts the sidecar's calls to its own program in the workload. */
function callCountingInterceptor({ url, address, workload }: ProgramDescription): Interceptor {
  const addresses = [address, url.slice("http://".length)];
  return (next) => (call) => {
    if (call.node === undefined || !addresses.includes(call.node.address)) return next(call);
    const request = workload.begin();
    const pendingOutput = (async () => await next(call))();
    pendingOutput.then(
      () => request.end({ answered: true }),
      (error) => request.end({ answered: MuonError.from(error).answered }),
    );
    return pendingOutput;
  };
}

interface Delivery {
  readonly event: unknown;
  readonly context: Context;
}

/** @throws {MuonError} Unless the program responds with 2xx. */
async function postEvent(
  url: URL,
  { event, context: { metadata, eventId = "", eventKey, uniqueEventId = "", endpoint, values } }: Delivery,
  { workload, signal }: { readonly workload: Workload; readonly signal: AbortSignal },
): Promise<void> {
  const headers = new Headers({ "content-type": "application/json" });
  const eventHeaders = {
    "muon-topic": endpoint,
    "muon-event-id": eventId,
    "muon-unique-event-id": uniqueEventId,
  };
  for (const [key, value] of metadata.with(eventHeaders)) {
    if (!isTransport(key)) headers.set(key, encodeValue(value));
  }
  headers.delete("muon-event-key");
  if (eventKey !== undefined) headers.set("muon-event-key", encodeURIComponent(eventKey.toWellFormed()));
  const carriedAccount = values.get(CARRIED_ACCOUNT);
  if (carriedAccount !== undefined) headers.set(ACCOUNT_HEADER, carriedAccount.account);
  const body = JSON_CODEC.encode(event).slice();
  const unavailableError = (text: string) =>
    new MuonError("unavailable", `POST ${url.pathname} ${text}`, { id: "muon.sidecar" });
  const request = workload.begin();
  const response = await fetch(url, { method: "POST", headers, body, signal, redirect: "manual" }).catch(
    (error) => {
      request.end({ answered: false });
      throw unavailableError(`failed: ${networkReason(error)}`);
    },
  );
  await response.body?.pipeTo(new WritableStream()).catch(() => {});
  request.end({ answered: true });
  if (!response.ok) throw unavailableError(`returned HTTP ${response.status}`);
}

/** Returns the record with the sidecar's own node replaced by a node for the program. */
function withProgramNode(record: ServiceRecord, address: string): ServiceRecord {
  const sidecarNode = record.nodes[0]!;
  const { muon = "", secure, protocol: _, [UNREADY]: _unready, ...labels } = sidecarNode.metadata;
  const scheme = muon.split(",").includes("muon.v1") ? "ws" : "http";
  const sidecarUrl = `${scheme}${secure === "true" ? "s" : ""}://${sidecarNode.address}`;
  const metadata = {
    ...labels,
    muon: "connect",
    transport: "http",
    secure: "false",
    sidecar: sidecarUrl,
  };
  return { ...record, nodes: [{ id: sidecarNode.id, address, metadata }] };
}
