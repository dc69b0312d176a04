/**
 * What joins a service on the edge to the rest of its system: the registry, its own records, and the meshes of requests.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import { messageOf } from "../model/errors.ts";
import { limitsOf } from "../model/policy.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Advertised, ConfiguredPlugin } from "../plugin/plugin.ts";
import type { Registry } from "../registry/registry.ts";
import { checkNamespaceOf, createPart, type PartContext } from "../mesh/create_plugin.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { recordOf } from "../server/records.ts";
import { EDGE_NODE, type EdgeKey } from "../system/edge_key.ts";
import type { Protocol } from "../system/host.ts";
import type { CallHandler } from "../transport/transport.ts";
import type { EdgeSubscription } from "./events.ts";
import { Meshes, type MeshesOptions } from "./meshes.ts";
import { publicOf } from "./options.ts";
import { EVENT_SERVICE } from "./os_link.ts";
import type { Place } from "./place.ts";
import { announce, subscriptionName } from "./push_wire.ts";
import { EdgeRegistration, REGISTER_TTL } from "./registration.ts";
import type { EdgeBuiltIn } from "./settings.ts";
import { SpanSender } from "./span_sender.ts";
import type { Visit } from "./visit.ts";

/** Options of {@link SystemLink}. */
export interface SystemLinkOptions
  extends Omit<MeshesOptions, "registry" | "problem" | "broker" | "recordsAt"> {
  /** muon's own registries and brokers. */
  readonly builtIn: EdgeBuiltIn;
  /** Signs its subscriptions. */
  readonly key: EdgeKey | undefined;
  /** The subscriptions whose events `muon os` pushes. */
  readonly subscriptions: readonly EdgeSubscription[];
  /** Id of the node. */
  readonly node: string;
  /** Where others reach it; `undefined`: it is not registered. */
  readonly place: Place | undefined;
  /** Names of the protocols that it serves. */
  readonly protocols: readonly string[];
}

/** The parts of an isolate that reach other services. */
export class SystemLink {
  /** The registry; `undefined`: there is none. */
  readonly registry: Registry | undefined;
  /** Why the chosen registry could not be created. */
  readonly problem: string | undefined;
  /** Keeps the records in the registry; `undefined`: they are not registered. */
  readonly registration: EdgeRegistration | undefined;
  readonly #options: SystemLinkOptions;
  readonly #meshes: Meshes;
  readonly #spans: SpanSender | undefined;

  /** Returns the protocols of the transports among the plugins, which are served beside `http`. */
  static async protocols(
    how: Pick<SystemLinkOptions, "settings" | "system" | "log">,
    { advertised, accept }: { readonly advertised: Advertised; readonly accept: CallHandler },
  ): Promise<readonly Protocol[]> {
    const { plugins = [], codecs = [] } = how.settings.options;
    return await Promise.all(
      plugins.filter(({ kind }) => kind === "transport").map(async (plugin): Promise<Protocol> => {
        const configured = how.settings.configure({ plugin, settings: {} } as ConfiguredPlugin<"transport">);
        const create = async (): Promise<Protocol> => {
          const { part } = await createPart(configured, { ...contextOf(how), codecs, advertised });
          if (part.protocol !== undefined) return part.protocol(accept);
          throw new TypeError(
            `The edge cannot serve the transport "${plugin.name}", which listens by itself`,
          );
        };
        const first = await create();
        if (first.socket === undefined) return first;
        // Connections of one transport share timers, and on workerd a timer can write only to the socket of its request.
        return {
          ...first,
          socket: (socket, peer) =>
            void create().then((own) => own.socket!(socket, peer), () => socket.terminate()),
        };
      }),
    );
  }

  /**
   * Creates the registry, and the link.
   *
   * @throws {StartError} If an object in the options is of another namespace.
   */
  static async open(how: SystemLinkOptions): Promise<SystemLink> {
    await how.recorder?.useTelemetry(how.log, { startsInRequest: true });
    const chosen = how.settings.choice("registry", how.builtIn);
    if (chosen === undefined) {
      const registry = how.settings.options.registry as Registry | undefined;
      if (registry !== undefined) checkNamespaceOf(registry, how.settings.options.namespace);
      return new SystemLink(how, registry);
    }
    return await chosen.load().then((plugin) => createPart(plugin, contextOf(how))).then(
      ({ part }) => new SystemLink(how, part),
      (error) => new SystemLink(how, undefined, messageOf(error)),
    );
  }

  private constructor(how: SystemLinkOptions, registry: Registry | undefined, problem?: string) {
    const { settings, builtIn, place, system: { clock }, log } = this.#options = how;
    const { namespace, registerTtl: ttl = REGISTER_TTL } = settings.options;
    this.registry = registry;
    this.problem = problem;
    const broker = settings.choice("broker", builtIn, "muon");
    if (broker === undefined) checkNamespaceOf(settings.options.broker as Broker, namespace);
    this.#meshes = new Meshes({
      ...how,
      registry,
      problem,
      broker,
      recordsAt: (place) => this.recordsAt(place),
    });
    if (registry === undefined) return;
    const { recorder } = how;
    // A platform that brings the registry has no `muon os`.
    const isAlone = settings.host !== undefined && this.#meshes.os.channel === undefined;
    if (recorder !== undefined && !isAlone) {
      this.#spans = new SpanSender({ ...how, recorder, os: this.#meshes.os });
    }
    if (place === undefined) return;
    const records = (): Promise<readonly ServiceRecord[]> => this.#signedRecords(place, ttl);
    this.registration = new EdgeRegistration({
      registry,
      records,
      joined: (visit) => this.#joined(visit),
      subscribers: how.key === undefined ? [] : [...new Set(how.subscriptions.map(({ service }) => service))],
      ttl,
      clock,
      log,
    });
  }

  async #joined(visit: Visit): Promise<Record<string, string>> {
    await using mesh = this.#meshes.open(visit, { records: false });
    // Without the interceptors of the program.
    const caller = mesh.use({ name: "caller", open: ({ caller }) => caller });
    const byService = Map.groupBy(this.#options.subscriptions, ({ service }) => service);
    const problems = await Promise.all(Array.from(byService, async ([service, all]) => {
      const input = { service, subscriptions: all.map(subscriptionName) };
      const { problem } = await this.#meshes.os.call<{ problem?: string }>(caller, [
        EVENT_SERVICE,
        "Event.Joined",
      ], input)
        // A service that only subscribes may have no rule for it.
        .catch((error) =>
          Object(error).status === "permission_denied"
            ? { problem: undefined }
            : { problem: messageOf(error) }
        );
      return [service, problem] as const;
    }));
    return Object.fromEntries(
      problems.filter((one): one is readonly [string, string] => one[1] !== undefined),
    );
  }

  /** Creates the mesh of a request. */
  mesh(visit: Visit): MeshCore {
    return this.#meshes.open(visit);
  }

  /** Learns what outboxes must know before they open. It never rejects. */
  prepare(visit: Visit): Promise<void> {
    return this.#meshes.learnBroker(visit);
  }

  /** Ends a request: closes its mesh if it has one, and sends its spans. */
  close(mesh: MeshCore | undefined, visit: Visit): Promise<void> | undefined {
    return mesh === undefined && this.#spans === undefined ? undefined : this.#close(mesh, visit);
  }

  async #close(mesh: MeshCore | undefined, visit: Visit): Promise<void> {
    await mesh?.[Symbol.asyncDispose]().catch((error) =>
      this.#options.log.warn("failed while closing", { error })
    );
    await this.#spans?.send(() => this.#meshes.open(visit, { records: false }));
  }

  /** Returns the records of the services, as callers that reach them at a place need them. */
  recordsAt({ address, secure }: Place): readonly ServiceRecord[] {
    const { settings: { options }, services, node: id, protocols } = this.#options;
    const metadata = {
      ...options.metadata,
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
        metadata: { ...metadata, [EDGE_NODE]: publicOf(definition, options) },
      })
    );
  }

  /** An empty list is signed, too: it ends the subscriptions of an earlier deployment. */
  async #signedRecords(place: Place, ttl: number): Promise<readonly ServiceRecord[]> {
    const { key, subscriptions: all, settings: { options: { namespace = "" } }, system: { clock } } =
      this.#options;
    const records = this.recordsAt(place);
    if (key === undefined) return records;
    const time = clock.wall();
    return await Promise.all(records.map(async (record) => {
      const subscriptions = all.filter(({ service }) => service === record.name)
        .map(({ topic, member, options, timeout }) => ({ topic, member, options, timeout }));
      const signed = await announce({
        service: record.name,
        namespace,
        ...place,
        time,
        until: time + ttl,
        subscriptions,
      }, key);
      return {
        ...record,
        nodes: record.nodes.map((node) => ({ ...node, metadata: { ...node.metadata, ...signed } })),
      };
    }));
  }
}

function contextOf(
  { settings: { options }, system, log }: Pick<SystemLinkOptions, "settings" | "system" | "log">,
): PartContext {
  return { system, log, tls: undefined, limits: limitsOf(options.limits), namespace: options.namespace };
}
