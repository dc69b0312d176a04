/**
 * Connects a service on the edge to the rest of its system. It creates the registry client, the service's own records,
 * and the mesh of each request.
 *
 * @module
 */

import type { Broker } from "../../../runtime/broker/broker.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { limitsOf } from "../../../runtime/base/model/policy.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Advertised, ConfiguredPlugin } from "../../../runtime/plugin/plugin.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import {
  checkNamespaceOf,
  instantiatePlugin,
  type PartContext,
} from "../../../runtime/mesh/create_plugin.ts";
import {
  checkEnvironment,
  environmentMetadata,
  type MeshCore,
  registeredServices,
} from "../../../runtime/mesh/mesh_core.ts";
import { recordOf } from "../../../runtime/server/records.ts";
import { EDGE_NODE, type EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import type { Protocol } from "../../../runtime/base/http/host.ts";
import type { CallHandler } from "../../../runtime/transport/transport.ts";
import type { EdgeSubscription } from "./events.ts";
import { EdgeMeshFactory, type EdgeMeshFactoryOptions } from "./mesh_factory.ts";
import { EVENT_SERVICE } from "./os_client.ts";
import type { EdgeAddress } from "../address.ts";
import { signAnnouncement, subscriptionName } from "../../bridge/wire.ts";
import { EdgeRegistration, REGISTER_TTL } from "./registration.ts";
import type { EdgeBuiltIn } from "../settings.ts";
import { SpanSender } from "./span_sender.ts";
import type { EdgeInvocation } from "../invocation.ts";

/** Options of {@link EdgeSystemClient}. */
export interface EdgeSystemClientOptions
  extends Omit<EdgeMeshFactoryOptions, "registry" | "problem" | "broker" | "recordsAt"> {
  /** The loaders of muon's built-in registries and brokers. */
  readonly builtIn: EdgeBuiltIn;
  /** The key that signs the list of subscriptions in the services' records. */
  readonly key: EdgeKey | undefined;
  /** The subscriptions whose events `muon os` pushes. */
  readonly subscriptions: readonly EdgeSubscription[];
  /** Id of the node. */
  readonly node: string;
  /** The address at which other services reach this node, or `undefined` if the node is not registered. */
  readonly advertisedAddress: EdgeAddress | undefined;
  /** The names of the protocols that this node serves. */
  readonly protocols: readonly string[];
}

/** Connects the services of an isolate to other services, through the registry and the meshes. */
export class EdgeSystemClient {
  /** The registry, or `undefined` if there is none. */
  readonly registry: Registry | undefined;
  /** Why the chosen registry could not be created. */
  readonly problem: string | undefined;
  /** Writes and renews the services' records in the registry. It is `undefined` if the services are not registered. */
  readonly registration: EdgeRegistration | undefined;
  readonly #options: EdgeSystemClientOptions;
  readonly #meshFactory: EdgeMeshFactory;
  readonly #spanSender: SpanSender | undefined;

  /** Returns the protocols of the transport plugins, which are served in addition to `http`. */
  static async protocols(
    options: Pick<EdgeSystemClientOptions, "settings" | "system" | "log">,
    { advertised, accept }: { readonly advertised: Advertised; readonly accept: CallHandler },
  ): Promise<readonly Protocol[]> {
    const { plugins = [], codecs = [] } = options.settings.options;
    return await Promise.all(
      plugins.filter(({ kind }) => kind === "transport").map(async (plugin): Promise<Protocol> => {
        const configuredPlugin = options.settings.configure(
          { plugin, settings: {} } as ConfiguredPlugin<"transport">,
        );
        const createProtocol = async (): Promise<Protocol> => {
          const { part } = await instantiatePlugin(configuredPlugin, {
            ...contextOf(options),
            codecs,
            advertised,
          });
          if (part.protocol !== undefined) return part.protocol(accept);
          throw new TypeError(
            `The edge cannot serve the transport "${plugin.name}", which listens by itself`,
          );
        };
        const protocol = await createProtocol();
        if (protocol.socket === undefined) return protocol;
        // Create a new transport for each WebSocket: the connections of one transport share timers, and on workerd a
        // timer can write only to the socket of its own request.
        return {
          ...protocol,
          socket: (socket, peer) =>
            void createProtocol().then(
              (socketProtocol) => socketProtocol.socket!(socket, peer),
              () => socket.terminate(),
            ),
        };
      }),
    );
  }

  /**
   * Creates the registry client and the {@link EdgeSystemClient}.
   *
   * @throws {StartError} If a registry or broker object in the options belongs to another namespace, or if the
   *   services would register beside nodes of another environment.
   */
  static async open(options: EdgeSystemClientOptions): Promise<EdgeSystemClient> {
    await options.recorder?.useTelemetry(options.log, { startsInRequest: true });
    const chosenRegistry = options.settings.choice("registry", options.builtIn);
    if (chosenRegistry === undefined) {
      const registry = options.settings.options.registry as Registry | undefined;
      if (registry !== undefined) checkNamespaceOf(registry, options.settings.options.namespace);
      return await new EdgeSystemClient(options, registry).#checked();
    }
    return await chosenRegistry.load().then((plugin) => instantiatePlugin(plugin, contextOf(options))).then(
      ({ part }) => new EdgeSystemClient(options, part).#checked(),
      (error) => new EdgeSystemClient(options, undefined, messageOf(error)),
    );
  }

  private constructor(options: EdgeSystemClientOptions, registry: Registry | undefined, problem?: string) {
    const { settings, builtIn, advertisedAddress: address, system: { clock }, log } = this.#options = options;
    const { namespace, registerTtl: ttl = REGISTER_TTL } = settings.options;
    this.registry = registry;
    this.problem = problem;
    const broker = settings.choice("broker", builtIn, "muon");
    if (broker === undefined) checkNamespaceOf(settings.options.broker as Broker, namespace);
    this.#meshFactory = new EdgeMeshFactory({
      ...options,
      registry,
      problem,
      broker,
      recordsAt: (address) => this.recordsAt(address),
    });
    if (registry === undefined) return;
    const { recorder } = options;
    // Send no spans if the platform provides the registry, because then there is no `muon os` to receive them.
    const hasNoMuonOs = settings.host !== undefined && this.#meshFactory.os.channel === undefined;
    if (recorder !== undefined && !hasNoMuonOs) {
      this.#spanSender = new SpanSender({ ...options, recorder, os: this.#meshFactory.os });
    }
    if (address === undefined) return;
    const getSignedRecords = (): Promise<readonly ServiceRecord[]> => this.#signedRecords(address, ttl);
    this.registration = new EdgeRegistration({
      registry,
      records: getSignedRecords,
      waitForQueueSubscriptions: (invocation) => this.#waitUntilSubscribed(invocation),
      subscribers: options.key === undefined
        ? []
        : [...new Set(options.subscriptions.map(({ service }) => service))],
      ttl,
      clock,
      log,
    });
  }

  async #checked(): Promise<this> {
    const { settings, system, log } = this.#options;
    if (this.registration === undefined) return this;
    const components = { registry: this.registry!, system, log };
    await checkEnvironment(settings, () => registeredServices(components, new AbortController().signal));
    return this;
  }

  async #waitUntilSubscribed(invocation: EdgeInvocation): Promise<Record<string, string>> {
    await using mesh = this.#meshFactory.open(invocation, { records: false });
    // Use the plain caller, so that the program's interceptors do not run for this call.
    const caller = mesh.use({ name: "caller", open: ({ caller }) => caller });
    const subscriptionsByService = Map.groupBy(this.#options.subscriptions, ({ service }) => service);
    const problems = await Promise.all(
      Array.from(subscriptionsByService, async ([service, serviceSubscriptions]) => {
        const input = { service, subscriptions: serviceSubscriptions.map(subscriptionName) };
        const { problem } = await this.#meshFactory.os.call<{ problem?: string }>(caller, [
          EVENT_SERVICE,
          "Event.Joined",
        ], input)
          // Do not count `permission_denied` as a problem: a service that only subscribes may have no access rule for
          // `Event.Joined`.
          .catch((error) =>
            Object(error).status === "permission_denied"
              ? { problem: undefined }
              : { problem: messageOf(error) }
          );
        return [service, problem] as const;
      }),
    );
    return Object.fromEntries(
      problems.filter((entry): entry is readonly [string, string] => entry[1] !== undefined),
    );
  }

  /** Creates the mesh of a request. */
  mesh(invocation: EdgeInvocation): MeshCore {
    return this.#meshFactory.open(invocation);
  }

  /** Finds out which broker `muon os` uses, which outboxes must know before they open. Never rejects. */
  prepare(invocation: EdgeInvocation): Promise<void> {
    return this.#meshFactory.learnBroker(invocation);
  }

  /** Ends a request: closes its mesh if it has one, and sends its spans. */
  close(mesh: MeshCore | undefined, invocation: EdgeInvocation): Promise<void> | undefined {
    return mesh === undefined && this.#spanSender === undefined ? undefined : this.#close(mesh, invocation);
  }

  async #close(mesh: MeshCore | undefined, invocation: EdgeInvocation): Promise<void> {
    await mesh?.[Symbol.asyncDispose]().catch((error) =>
      this.#options.log.warn("failed while closing", { error })
    );
    await this.#spanSender?.send(() => this.#meshFactory.open(invocation, { records: false }));
  }

  /** Returns the registry records of the services, for callers that reach them at the given address. */
  recordsAt({ address, secure }: EdgeAddress): readonly ServiceRecord[] {
    const { settings: { options }, services, node: id, protocols } = this.#options;
    const metadata = {
      ...options.metadata,
      ...environmentMetadata(this.#options.settings),
      registry: this.registry?.name ?? "",
      server: "muon",
      transport: "http",
      muon: protocols.join(","),
      secure: String(secure),
    };
    return services.map((definition) =>
      recordOf({ ...definition, subscriptions: [] }, {
        id,
        address,
        interceptors: options.interceptors,
        metadata: { ...metadata, [EDGE_NODE]: options.public ?? "routes" },
      })
    );
  }

  /**
   * Returns the records with a signed list of each service's subscriptions. An empty list is signed, too, because it
   * cancels the subscriptions of an earlier deployment.
   */
  async #signedRecords(address: EdgeAddress, ttl: number): Promise<readonly ServiceRecord[]> {
    const {
      key,
      subscriptions: allSubscriptions,
      settings: { options: { namespace = "" } },
      system: { clock },
    } = this.#options;
    const records = this.recordsAt(address);
    if (key === undefined) return records;
    const signedAt = clock.wall();
    return await Promise.all(records.map(async (record) => {
      const subscriptions = allSubscriptions.filter(({ service }) => service === record.name)
        .map(({ topic, member, options, timeout }) => ({ topic, member, options, timeout }));
      const signedAnnouncement = await signAnnouncement({
        service: record.name,
        namespace,
        ...address,
        time: signedAt,
        until: signedAt + ttl,
        subscriptions,
      }, key);
      return {
        ...record,
        nodes: record.nodes.map((node) => ({
          ...node,
          metadata: { ...node.metadata, ...signedAnnouncement },
        })),
      };
    }));
  }
}

function contextOf(
  { settings: { options }, system, log }: Pick<EdgeSystemClientOptions, "settings" | "system" | "log">,
): PartContext {
  return { system, log, tls: undefined, limits: limitsOf(options.limits), namespace: options.namespace };
}
