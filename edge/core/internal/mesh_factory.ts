/**
 * Creates a mesh for each request, from the state that the isolate retains between requests: cached lookups, the
 * handshake responses of nodes, and the data of resources.
 *
 * @module
 */

import type { Broker, BrokerAbilities } from "../../../runtime/broker/broker.ts";
import type { DeclaredResults } from "../../../runtime/client/client.ts";
import type { Codecs } from "../../../runtime/codec/codecs.ts";
import type { MeshOptions } from "../../../runtime/config/options.ts";
import type { ResourceSettings } from "../../../runtime/config/values.ts";
import type { Caller } from "../../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Interceptor } from "../../../runtime/base/model/interceptor.ts";
import { limitsOf } from "../../../runtime/base/model/policy.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Resource } from "../../../runtime/base/model/resource.ts";
import type { PluginDefinition } from "../../../runtime/plugin/plugin.ts";
import { createSelector, type ProbeResults } from "../../../runtime/selector/registry_selector.ts";
import { normalizedServerName } from "../../../runtime/events/operator.ts";
import { instantiatePlugin } from "../../../runtime/mesh/create_plugin.ts";
import { MeshCore } from "../../../runtime/mesh/mesh_core.ts";
import type { Recorder } from "../../../runtime/tracing/recorder.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { createHttpTransport } from "../../../runtime/transport/http/http.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import { LazyBroker } from "./lazy_broker.ts";
import { LookupCache, type LookupCacheOptions } from "./lookups.ts";
import { EdgeOsClient, OS_ADDRESS } from "./os_client.ts";
import { type EdgeAddress, edgeAddressOf } from "../address.ts";
import type { ChosenPlugin, EdgeSettings } from "../settings.ts";
import type { EdgeInvocation } from "../invocation.ts";

/**
 * The placeholder address at which the services of one module call each other. Requests to this address never leave the
 * isolate.
 */
const SELF_ADDRESS = "self.invalid:80";

/** How long a node's cached handshake response is reused, in ms. */
const HANDSHAKE_TTL = 60_000;
/** The maximum number of cached handshake responses. */
const MAX_CACHED_HANDSHAKES = 1_000;

const plainCallerResource: Resource<Caller> = { name: "caller", open: ({ caller }) => caller };

/** Options of {@link EdgeMeshFactory}. */
export interface EdgeMeshFactoryOptions extends Pick<LookupCacheOptions, "registry" | "problem" | "log"> {
  /** Options and variables. */
  readonly settings: EdgeSettings;
  /** Clock, random numbers and the platform. */
  readonly system: System;
  /** The codecs that encode and decode values. */
  readonly codecs: Codecs;
  /** Records spans. */
  readonly recorder: Recorder | undefined;
  /** The services of this module. */
  readonly services: readonly ServiceDefinition[];
  /** Returns the registry records of this module's services, for callers at the given address. */
  readonly recordsAt: (edgeAddress: EdgeAddress) => readonly ServiceRecord[];
  /** The chosen broker plugin, or `undefined` if the options contain a broker object. */
  readonly broker: ChosenPlugin<"broker"> | undefined;
  /** Responds to a request for {@link SELF_ADDRESS}. */
  readonly respondToSelf: (request: Request, invocation: EdgeInvocation) => Promise<Response>;
}

/** Creates the mesh of each request, and holds the caches that these meshes share. */
export class EdgeMeshFactory {
  /** The client for the services of `muon os`. */
  readonly os: EdgeOsClient;
  readonly #options: EdgeMeshFactoryOptions;
  readonly #fetch: typeof fetch;
  readonly #lookupCache: LookupCache;
  readonly #handshakesByAddress = new Map<
    string,
    { readonly headers: [string, string][]; readonly until: number }
  >();
  readonly #memory = new Map<unknown, unknown>();
  readonly #probeResults: ProbeResults = new Map();
  readonly #declaredResults: DeclaredResults = new Map();
  #brokerAbilities: BrokerAbilities | undefined;

  constructor(options: EdgeMeshFactoryOptions) {
    this.#options = options;
    let cachedLocalRecords: readonly ServiceRecord[] | undefined;
    // Build the records on first use, because they describe every schema, and most isolates never need them.
    const localRecordsOf = (name: string): ServiceRecord[] => {
      if (!options.services.some((service) => service.name === name)) return [];
      cachedLocalRecords ??= options.recordsAt({ address: SELF_ADDRESS, secure: false });
      return cachedLocalRecords.filter((record) => record.name === name);
    };
    const { registry, settings, system: { clock } } = options;
    const osClient = this.os = new EdgeOsClient({
      advice: settings.host?.advice,
      registry,
      clock,
      token: settings.setting("auth_token")?.value,
      publishes: options.broker?.name === "muon" && registry !== undefined,
    });
    this.#lookupCache = new LookupCache({ ...options, own: localRecordsOf, os: osClient, clock });
    // Take the abilities of the platform's broker from its plugin, because an outbox must know them before anything has
    // been published.
    const isChosen = ({ kind, name }: PluginDefinition): boolean =>
      kind === "broker" && name === options.broker?.name;
    if (!settings.options.plugins?.some(isChosen)) {
      this.#brokerAbilities = settings.host?.plugins?.find(isChosen)?.can as BrokerAbilities | undefined;
    }
    this.#fetch = options.settings.host?.fetch ?? fetchOf(options.system.platform, undefined);
  }

  /**
   * Creates a mesh. It opens nothing before its first use.
   *
   * @param options `records`: whether spans are recorded for the calls of the mesh.
   */
  open(invocation: EdgeInvocation, { records = true } = {}): MeshCore {
    const { settings, system, log, codecs, broker: chosen } = this.#options;
    const recorder = records ? this.#options.recorder : undefined;
    const { options } = settings;
    const { namespace, filters = [], selector: strategy = "random", callInterceptors = [] } = options;
    const limits = limitsOf(options.limits);
    const registry = this.#lookupCache.view(invocation.waitUntil);
    const selector = createSelector({ system, registry, log, strategy, filters });
    const lazyBroker = chosen && new LazyBroker(chosen.name, async () => {
      const context = {
        system,
        log,
        limits,
        namespace,
        registry,
        tls: undefined as undefined,
        acceptDataLoss: options.acceptDataLoss,
        caller,
        os: this.os,
      };
      const createdPlugin = await instantiatePlugin(await chosen.load(), context);
      this.#brokerAbilities = createdPlugin.part.can;
      return createdPlugin;
    }, this.#brokerAbilities);
    const broker: Broker = lazyBroker ?? options.broker as Broker;
    // Keep the invocation alive until each call has ended, so that a call that nobody awaits still finishes, as it does
    // in a process.
    const keepAliveInterceptor: Interceptor = (next) => (call) => {
      const output = next(call);
      if (!isPromise(output)) return output;
      invocation.keepOpenUntil(output);
      output.then(undefined, () => this.#lookupCache.callFailed(call.service));
      return output;
    };
    const fetch = (url: unknown, init?: RequestInit): Promise<Response> =>
      this.#send(url as string, init!, invocation);
    const { os } = this;
    const discoverBroker = (): Promise<void> => this.learnBroker(invocation);
    const resourceSettings: ResourceSettings = {
      setting: (name) => settings.setting(name),
      variables: (prefix) => settings.variables(prefix),
      async plugin(choice) {
        // Find out the broker of `muon os` before a store is opened, because a store has an outbox, which must know the
        // broker.
        if (choice.kind !== "auth") await discoverBroker();
        return await settings.plugin(choice);
      },
    };
    const serving = { services: this.#options.services };
    const mesh: MeshCore = new MeshCore(
      {
        system,
        log,
        codecs,
        ...recorder && { recorder },
        registry,
        selector,
        probeResults: this.#probeResults,
        declaredResults: this.#declaredResults,
        broker,
        brokerName() {
          const osBroker = os.publishes ? os.knownBroker : null;
          // Throw while the broker is unknown: an outbox stores the broker's name with each event, so that a process
          // can publish the events that a request has left behind.
          if (osBroker === undefined) throw unknownBrokerError(discoverBroker);
          return osBroker === null || osBroker instanceof MuonError
            ? normalizedServerName(broker.name, chosen?.address ?? broker.address, namespace)
            : osBroker.place;
        },
        os,
        transports: [createHttpTransport({ system, limits, fetch: fetch as typeof globalThis.fetch })],
        resources: resourceSettings,
        isolate: settings.host?.lasting
          ? undefined
          : { memory: this.#memory, waitUntil: invocation.waitUntil },
        owned: lazyBroker === undefined ? [selector] : [lazyBroker, selector],
      },
      { ...options, callInterceptors: [keepAliveInterceptor, ...callInterceptors] } as MeshOptions,
      serving,
    );
    // Get the caller here, not on first use: an outbox may be the first to publish, at a time when the resources are
    // already closing.
    const caller: Caller = mesh.use(plainCallerResource);
    return mesh;
  }

  /** Queries `muon os` for its broker, which outboxes must know. Never rejects. */
  async learnBroker(invocation: EdgeInvocation): Promise<void> {
    if (!this.os.publishes) return;
    await invocation.keepOpenDuring(() =>
      this.os.broker(invocation.mesh.use(plainCallerResource), invocation.mesh.registry)
    )
      .catch((error) => this.#options.log.debug("the broker of muon os is not known", { error }));
  }

  /**
   * Sends a request of the HTTP transport, and caches the responses to handshakes. The transport sends an `OPTIONS`
   * handshake before its first call to a node. Each request has a new transport, so without the cache the number of
   * requests would double.
   */
  async #send(url: string, init: RequestInit, invocation: EdgeInvocation): Promise<Response> {
    const { respondToSelf, system: { clock } } = this.#options;
    const { address } = edgeAddressOf(new URL(url));
    if (address === SELF_ADDRESS) return await respondToSelf(new Request(url, init), invocation);
    const isHandshake = init.method === "OPTIONS";
    const cachedHandshake = isHandshake ? this.#handshakesByAddress.get(address) : undefined;
    if (cachedHandshake !== undefined && clock.now() < cachedHandshake.until) {
      return new Response(null, { status: 204, headers: cachedHandshake.headers });
    }
    const channel = address === OS_ADDRESS ? this.os.channel : undefined;
    const pendingResponse = channel?.send(url.slice(url.indexOf("/", "http://".length)), init) ??
      this.#fetch(url, init);
    const response = await pendingResponse.catch((error) => {
      this.#handshakesByAddress.delete(address);
      throw error;
    });
    if (response.status === 503) this.#handshakesByAddress.delete(address);
    else if (isHandshake && response.ok) {
      if (this.#handshakesByAddress.size >= MAX_CACHED_HANDSHAKES) this.#handshakesByAddress.clear();
      this.#handshakesByAddress.set(address, {
        headers: [...response.headers],
        until: clock.now() + HANDSHAKE_TTL,
      });
    }
    return response;
  }
}

function unknownBrokerError(discoverBroker: () => Promise<void>): MuonError {
  void discoverBroker();
  return new MuonError("unavailable", "The outbox does not know the broker of muon os yet", {
    id: "muon.outbox",
    notProcessed: true,
  });
}
