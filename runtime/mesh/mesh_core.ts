/**
 * The mesh: typed clients, untyped calls, events and the registry.
 *
 * @module
 */

import type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  UntypedCall,
} from "../base/model/call.ts";
import type { Broker, DeadLetters } from "../broker/broker.ts";
import {
  callDefaults,
  clientMetrics,
  type Compatibility,
  createProxy,
  edgeProofs,
  RpcClient,
  Target,
  withDefaults,
} from "../client/client.ts";
import { Detachment, type DetachmentOptions } from "../client/detachment.ts";
import type { Caller, Context, Topic } from "../base/model/context.ts";
import {
  checkServiceName,
  RESERVED_HANDLER,
  type ServiceDefinition,
  serviceNameOf,
} from "../base/model/definition.ts";
import { type CallStats, mistakesOf } from "../base/model/call_stats.ts";
import { MuonError } from "../base/model/errors.ts";
import type { ReadOptions, StoredEvent } from "../base/model/event.ts";
import { namedNamespace } from "../base/model/peer_namespace.ts";
import type { Candidate, Decision, Filter } from "../base/model/selection.ts";
import type { ExplainRequest } from "../base/model/span.ts";
import { EDGE_SECRET } from "../base/system/edge_key.ts";
import type { Logger } from "../base/log/log.ts";
import { limitsOf } from "../base/model/policy.ts";
import {
  checkedPolicy,
  fixedPolicy,
  isProvider,
  type PolicyProvider,
} from "../base/model/policy_provider.ts";
import type { Resource } from "../base/model/resource.ts";
import type { Registry } from "../registry/registry.ts";
import type { StandardSchemaV1 } from "../base/schema/schema.ts";
import { type AskOptions, probeReadiness } from "../selector/registry_selector.ts";
import type { Traffic } from "../server/debug.ts";
import type { Outgoing, Parent } from "../server/server_call.ts";
import type { CallHandler } from "../transport/transport.ts";
import { BackgroundWork } from "../base/system/phases.ts";
import type { Components } from "./components.ts";
import { publicationMetrics, Publisher, readEvents } from "../events/events.ts";
import { type Outboxes, outboxes } from "../events/outboxes.ts";
import { Resources } from "./internal/resources.ts";
import type { Neighbour } from "./internal/neighbours.ts";
import type { MeshOptions, ServiceOptions } from "../config/options.ts";
import { settingsOfCode } from "../config/values.ts";
import type { Mesh } from "./mesh.ts";
import { type Queue, queueOf } from "./queue.ts";

export { checkEnvironment, environmentMetadata } from "./internal/environments.ts";
export { registerGatewayTraffic, trafficWithGateways } from "./internal/gateway_traffic.ts";
export { Neighbour } from "./internal/neighbours.ts";
export { registeredServices } from "./internal/registered_services.ts";
export { reasonOf, type Resources } from "./internal/resources.ts";
export { RunningChecks } from "./internal/running_checks.ts";

/** Maximum number of cached endpoints. It limits the memory of a gateway whose clients may send any name. */
const MAX_TARGETS = 10_000;

/** How long a node has to respond to {@link MeshCore.askNode}, in ms. Its checks may take a second. */
const ASK: AskOptions = { timeout: 2_000, endsWhenGone: false };

const DESCRIBE = `${RESERVED_HANDLER}.Describe`;
const HEALTH = `${RESERVED_HANDLER}.Health`;

/** What the mesh of a service knows about the service. */
interface Serving {
  /** Handles incoming calls. */
  readonly accept?: CallHandler;
  /** Returns the address of the node in the registry. */
  readonly address?: () => string | undefined;
  /** The services of the node. */
  readonly services?: readonly ServiceDefinition[];
}

/** Implements {@link Mesh}. Every service contains one, too. */
export class MeshCore implements Mesh, Outgoing {
  readonly #components: Components;
  readonly #client: RpcClient;
  readonly #publisher: Publisher;
  readonly #targets = new Map<string, Target>();
  readonly resources: Resources;
  readonly #contractTargets = new WeakMap<ServiceDefinition, Map<string, Target>>();
  readonly #compatibility = new WeakMap<ServiceDefinition, Compatibility>();
  readonly #waited: BackgroundWork;
  #isClosed = false;
  #environment: Readonly<Record<string, unknown>> | undefined;

  constructor(
    components: Components,
    options: MeshOptions & Pick<ServiceOptions, "uses">,
    { accept, address, services }: Serving = {},
  ) {
    this.#components = components;
    this.#waited = new BackgroundWork(components.log);
    const use = <T>(resource: Resource<T>) => this.resources.use(resource);
    const { system, codecs, broker, findElsewhere, log, recorder } = components;
    const settings = components.resources ?? settingsOfCode(options);
    const secret = settings.isReplaced?.(EDGE_SECRET) ? undefined : settings.setting(EDGE_SECRET)?.value;
    this.#client = new RpcClient({
      system,
      codecs,
      selector: components.selector,
      namespace: namedNamespace(components.registry, options.registry),
      balanced: components.balanced,
      own: components.own,
      declared: components.declaredResults,
      transports: components.transports,
      headersFor: secret ? edgeProofs(secret, system.clock) : undefined,
      policy: policyOf(options.policy, { use }),
      choosers: choosesItself(options),
      interceptors: options.callInterceptors ?? [],
      attemptInterceptors: options.attemptInterceptors ?? [],
      onUnobservedError: unobservedErrors(options, log),
      log,
      use,
      recorder,
      ...(options.contentType === undefined ? {} : { contentType: options.contentType }),
      ...(accept === undefined ? {} : { accept }),
    });
    probeReadiness(
      components.selector,
      (node, how) => this.askNode(node, HEALTH, how),
      components.probeResults,
    );
    this.#publisher = new Publisher({
      broker,
      findElsewhere,
      codecs,
      system,
      recorder,
      interceptors: options.callInterceptors ?? [],
      use,
      outboxes: () => this.#outboxesWithTimers(),
    });
    this.resources = new Resources({
      settings,
      uses: [...services ?? [], options].flatMap(({ uses = [] }) => uses),
      process: {
        broker,
        recorder,
        os: components.os,
        isMultiHost: components.isMultiHost,
        exposure: components.exposure,
        isOffline: components.isOffline,
        outgoing: this,
        services,
        tls: options.tls,
        callInterceptors: options.callInterceptors ?? [],
        publisher: this.#publisher,
      },
      caller: this.#plainCaller(),
      brokerName: components.brokerName ?? (() => broker.name),
      address,
      isolate: components.isolate,
      plugins: {
        system,
        log,
        namespace: options.namespace,
        registry: components.registry,
        tls: options.tls,
        acceptDataLoss: options.acceptDataLoss,
        dataRisks: components.dataRisks,
        limits: limitsOf(options.limits),
      },
    });
  }

  get registry(): Registry {
    return this.#components.registry;
  }

  /** For tools. */
  get broker(): Broker {
    return this.#components.broker;
  }

  get deadLetters(): DeadLetters {
    const { broker } = this.#components;
    if (broker.deadLetters !== undefined) return broker.deadLetters;
    throw new MuonError(
      "unimplemented",
      `The broker "${broker.name}" keeps no dead letters that this process can read`,
      { id: "muon.service" },
    );
  }

  queue(topic: string | Pick<Topic, "name">, name: string): Queue {
    const { broker, system: { clock } } = this.#components;
    return queueOf({ broker, clock }, { topic: typeof topic === "string" ? topic : topic?.name, name });
  }

  client<T>(service: string | ServiceDefinition<T>, options?: ClientOptions): Client<T> {
    return this.clientFrom<T>(undefined, { service, options });
  }

  clientFrom<T>(parent: Parent | undefined, { service, options: given, plain = false }: {
    readonly service: string | ServiceDefinition<T>;
    readonly options: ClientOptions | undefined;
    readonly plain?: boolean;
  }): Client<T> {
    const name = serviceNameOf(service);
    const definition = typeof service === "string" ? undefined : service;
    const defaults = callDefaults(given);
    return createProxy<T>(service, (member) => {
      const target = definition === undefined
        ? this.#target(`${name} .${member}`, { service: name, member })
        : this.#definedTarget(definition, member);
      return (input, own) => {
        const options = defaults === undefined ? own : withDefaults(defaults, own);
        return this.#client.call(target, input, { options, parent, plain });
      };
    });
  }

  call<T = unknown>(
    service: string,
    endpoint: string,
    input?: unknown,
    options?: CallOptions,
  ): UntypedCall<T> {
    return this.callFrom<T>(undefined, { service, endpoint, input, options });
  }

  callFrom<T>(parent: Parent | undefined, call: {
    readonly service: string;
    readonly endpoint: string;
    readonly input: unknown;
    readonly options: CallOptions | undefined;
    readonly plain?: boolean;
  }): UntypedCall<T> {
    const { service, endpoint, input, options, plain = false } = call;
    checkServiceName(service);
    if (typeof endpoint !== "string" || !/^[^.\s]+\.[^.\s]+$/.test(endpoint)) {
      throw new TypeError(
        `Endpoint must be Handler.Method, as "Greeter.Hello": current value is ${String(endpoint)}`,
      );
    }
    const target = this.#target(`${service} ${endpoint}`, { service, endpoint });
    return this.#client.call(target, input, { options, parent, plain });
  }

  publish<S extends StandardSchemaV1>(
    topic: Topic<S> | string,
    event: unknown,
    options?: PublishOptions & { readonly parent?: Parent },
  ): Promise<Receipt> {
    return this.#publisher.publish(topic as string | Topic, event, options);
  }

  cancelEvent(topic: string | Pick<Topic, "name">, id: string): Promise<boolean> {
    return this.#publisher.cancel(topic, id);
  }

  /** Returns the outboxes of the process, with all stores that may hold its timers. */
  async #outboxesWithTimers(): Promise<Outboxes> {
    this.resources.openHoldersOfTimers();
    const { timerStores } = await this.#components.timerStores?.() ?? {};
    if (timerStores !== undefined) await this.resources.use(timerStores)();
    return this.resources.use(outboxes);
  }

  read(topic: string | Topic, options?: ReadOptions): AsyncIterable<StoredEvent<never>> {
    return readEvents(topic, options === undefined ? {} : options, this.#components);
  }

  use<T>(resource: Resource<T>, context?: Context): T {
    return this.resources.use(resource, context);
  }

  environment(): Readonly<Record<string, unknown>> {
    const { platform } = this.#components.system;
    return this.#environment ??= Object.fromEntries(
      (platform.envNames?.() ?? []).map((name) => [name, platform.env(name)]),
    );
  }

  detachment(options: DetachmentOptions): Detachment {
    return new Detachment({ ...options, isOrphaned: () => this.#isClosed }, this.#components.system);
  }

  waitUntil(work: Promise<unknown>): void {
    this.#waited.add(work);
  }

  /**
   * Calls a service's `Debug.Health`. Interceptors do not run: they might refuse a call that the program did not make.
   */
  health(service: string, options: CallOptions): Promise<unknown> {
    const target = this.#target(`${service} ${HEALTH}`, { service, endpoint: HEALTH });
    return this.#client.call(target, undefined, { options, plain: true });
  }

  /** Calls a `Debug` endpoint of one node. The call is in no metric and no trace. */
  async askNode<T>(node: Candidate, endpoint: string, how: AskOptions = ASK): Promise<T> {
    return await this.#client.ask<T>(new Target({ service: node.service.name, endpoint }), node, how);
  }

  /** Returns how a node for a call would be picked now, as {@link Selector.explain}. */
  async explain({ service, endpoint }: ExplainRequest): Promise<Decision> {
    const { selector } = this.#components;
    await selector.ready(service);
    return selector.explain({ service, endpoint, filters: [], tried: [] });
  }

  metrics(): Promise<string> {
    return Promise.resolve(this.counted);
  }

  /** The metrics, without a promise. */
  get counted(): string {
    return clientMetrics(this.#client.stats, this.#components.selector) +
      publicationMetrics([...this.#publisher.stats]) + (this.#components.registry.metrics?.() ?? "");
  }

  /** The calls and events that were made, for `Debug.Stats`. */
  get traffic(): Pick<Traffic, "calls" | "published"> {
    const counts = (stats: CallStats) => ({ requests: stats.ok + stats.errors, errors: stats.errors });
    return {
      calls: Array.from(this.#client.stats, (stats) => {
        const { service, endpoint, senders: { shares } } = stats;
        return { service, endpoint, ...counts(stats), ...mistakesOf(stats), shares };
      }),
      published: Array.from(
        this.#publisher.stats,
        ({ topic, stats, outbox, senders: { shares } }) => ({ topic, ...counts(stats), ...outbox, shares }),
      ),
    };
  }

  /** Calls other services that are stopping in this process directly, without the network. */
  preferNear(neighbour: Neighbour): void {
    this.#client.preferNear((call) => neighbour.pick(call));
  }

  /** Waits until the work of `waitUntil` has ended, or the signal is aborted. */
  waited(signal: AbortSignal): Promise<void> {
    return this.#waited.ended(signal);
  }

  /** Waits until all running calls have ended, or the signal is aborted. */
  drain(signal: AbortSignal): Promise<void> {
    return this.#client.drain(signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // Cut the loops over endless streams as late as possible. A resource's `close` may cancel its loop and expect no
    // other error, or may just await it.
    await this.resources.close(() => this.#client.cutWaitingLoops());
    // If one part fails to close, the others must still be closed.
    const failures: unknown[] = [];
    for (const part of [this.#client, ...this.#components.owned]) {
      await Promise.resolve(part[Symbol.asyncDispose]()).catch((error) => failures.push(error));
    }
    this.#isClosed = true;
    for (const free of this.#components.system.clock.leftovers ?? []) free();
    if (failures.length === 1) throw failures[0];
    if (failures.length > 1) throw new AggregateError(failures, "Parts of the mesh failed to close");
  }

  /** Makes the calls of resources, without the interceptors. */
  #plainCaller(): Caller {
    return {
      client: <T>(service: string | ServiceDefinition<T>, options?: ClientOptions) =>
        this.clientFrom(undefined, { service, options, plain: true }),
      call: (service, endpoint, input, options) =>
        this.callFrom(undefined, { service, endpoint, input, options, plain: true }),
      publish: (topic: string | Topic, event: unknown, options?: PublishOptions) =>
        this.publish(topic, event, options),
      cancelEvent: (topic, id) => this.cancelEvent(topic, id),
      read: (topic: string | Topic, options?: ReadOptions) => this.read(topic, options),
      use: (resource) => this.use(resource),
    };
  }

  #compatibilityOf(definition: ServiceDefinition): Compatibility | undefined {
    const { log, system: { clock }, compatibility } = this.#components;
    let known = this.#compatibility.get(definition);
    if (known === undefined && compatibility !== undefined) {
      const { name: service } = definition;
      const describe = (filter: Filter): Promise<unknown> => {
        const target = this.#target(`${service} ${DESCRIBE}`, { service, endpoint: DESCRIBE });
        return this.#client.call(target, undefined, { options: { timeout: 1_000, filters: [filter] } });
      };
      known = compatibility({ definition, describe, log, clock });
      this.#compatibility.set(definition, known);
    }
    return known;
  }

  /** Handlers make a client for each call, so the targets of a contract are kept. Other definitions may still change. */
  #definedTarget(definition: ServiceDefinition, member: string): Target {
    let targets = this.#contractTargets.get(definition);
    if (targets === undefined && definition.isContract) {
      this.#contractTargets.set(definition, targets = new Map());
    }
    const target = targets?.get(member) ??
      new Target({
        service: definition.name,
        member,
        definition,
        compatibility: this.#compatibilityOf(definition),
      });
    targets?.set(member, target);
    return target;
  }

  #target(key: string, what: ConstructorParameters<typeof Target>[0]): Target {
    let target = this.#targets.get(key);
    if (target === undefined) {
      if (this.#targets.size >= MAX_TARGETS) this.#targets.clear();
      target = new Target(what);
      this.#targets.set(key, target);
    }
    return target;
  }
}

/** Whether the user's own code chooses the nodes or the policies of calls. */
function choosesItself({ filters = [], weights = [], selector, policy }: MeshOptions): boolean {
  return filters.length > 0 || weights.length > 0 || typeof selector === "object" ||
    isProvider(policy);
}

/** Returns the function that reports failed calls that nobody awaited. */
export function unobservedErrors(
  { onUnobservedError }: MeshOptions,
  log: Logger,
): (error: MuonError, trace?: string) => void {
  return (error, trace) => {
    const told = onUnobservedError ??
      (() => log.error("a call failed and nobody awaited it", { error: error.message, trace }));
    // Nobody can catch an error from `onUnobservedError`, and it would end the process: log it instead.
    new Promise((resolve) => resolve(told(error))).catch((thrown) => {
      log.error("onUnobservedError failed", { error: thrown });
    });
  };
}

function policyOf(policy: MeshOptions["policy"], mesh: Pick<Caller, "use">): PolicyProvider {
  return isProvider(policy) ? checkedPolicy(policy, mesh) : fixedPolicy(policy);
}
