/**
 * Creates the mesh of each request from what the isolate keeps: lookups, the greetings of nodes, and the data of resources.
 *
 * @module
 */

import type { Broker, BrokerAbilities } from "../broker/broker.ts";
import type { DeclaredResults } from "../client/declared_methods.ts";
import type { Codecs } from "../codec/codecs.ts";
import type { MeshOptions } from "../config/options.ts";
import type { ResourceSettings } from "../config/resource_settings.ts";
import type { Caller } from "../model/context.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { MuonError } from "../model/errors.ts";
import type { Interceptor } from "../model/interceptor.ts";
import { limitsOf } from "../model/policy.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Resource } from "../model/resource.ts";
import type { PluginDefinition } from "../plugin/plugin.ts";
import type { ProbeResults } from "../selector/readiness_probes.ts";
import { createSelector } from "../selector/registry_selector.ts";
import { placeName } from "../events/broker_name.ts";
import { createPart } from "../mesh/create_plugin.ts";
import { MeshCore } from "../mesh/mesh_core.ts";
import { OWN_PARTS } from "../mesh/own_parts.ts";
import type { Recorder } from "../tracing/recorder.ts";
import { fetchOf } from "../system/fetch.ts";
import type { System } from "../system/platform.ts";
import { createHttpTransport } from "../transport/http/http.ts";
import { isPromise } from "../util/async.ts";
import { LazyBroker } from "./lazy_broker.ts";
import { Lookups, type LookupsOptions } from "./lookups.ts";
import { OS_ADDRESS, OsLink } from "./os_link.ts";
import { type Place, placeOf } from "./place.ts";
import type { Choice, EdgeSettings } from "./settings.ts";
import type { Visit } from "./visit.ts";

/** The address at which the services of a module call each other. No request for it leaves the isolate. */
const OWN_ADDRESS = "self.invalid:80";

/** How long the greeting of a node is used again, in ms. */
const GREETED = 60_000;
/** Most greetings that are kept. */
const GREETINGS = 1_000;

const plainCaller: Resource<Caller> = { name: "caller", open: ({ caller }) => caller };

/** Options of {@link Meshes}. */
export interface MeshesOptions extends Pick<LookupsOptions, "registry" | "problem" | "log"> {
  /** Options and variables. */
  readonly settings: EdgeSettings;
  /** Clock, random numbers and the platform. */
  readonly system: System;
  /** Encode and decode values. */
  readonly codecs: Codecs;
  /** Records spans. */
  readonly recorder: Recorder | undefined;
  /** The services of this module. */
  readonly services: readonly ServiceDefinition[];
  /** Returns the records of the services of this module. */
  readonly recordsAt: (place: Place) => readonly ServiceRecord[];
  /** The broker; `undefined`: the options have an object. */
  readonly broker: Choice<"broker"> | undefined;
  /** Responds to a request for {@link OWN_ADDRESS}. */
  readonly answer: (request: Request, visit: Visit) => Promise<Response>;
}

/** Creates meshes. */
export class Meshes {
  /** Reaches `muon os`. */
  readonly os: OsLink;
  readonly #options: MeshesOptions;
  readonly #fetch: typeof fetch;
  readonly #lookups: Lookups;
  readonly #greetings = new Map<string, { readonly headers: [string, string][]; readonly until: number }>();
  readonly #memory = new Map<unknown, unknown>();
  readonly #probeResults: ProbeResults = new Map();
  readonly #declaredResults: DeclaredResults = new Map();
  #can: BrokerAbilities | undefined;

  constructor(options: MeshesOptions) {
    this.#options = options;
    let records: readonly ServiceRecord[] | undefined;
    // Records describe every schema, and most isolates never need them.
    const own = (name: string): ServiceRecord[] => {
      if (!options.services.some((service) => service.name === name)) return [];
      records ??= options.recordsAt({ address: OWN_ADDRESS, secure: false });
      return records.filter((record) => record.name === name);
    };
    const { registry, settings, system: { clock } } = options;
    const os = this.os = new OsLink({
      advice: settings.host?.advice,
      registry,
      clock,
      token: settings.setting("auth_token")?.value,
      publishes: options.broker?.name === "muon" && registry !== undefined,
    });
    this.#lookups = new Lookups({ ...options, own, os, clock });
    // An outbox must know what the platform's broker can do before anything was published.
    const isChosen = ({ kind, name }: PluginDefinition): boolean =>
      kind === "broker" && name === options.broker?.name;
    if (!settings.options.plugins?.some(isChosen)) {
      this.#can = settings.host?.plugins?.find(isChosen)?.can as BrokerAbilities | undefined;
    }
    this.#fetch = options.settings.host?.fetch ?? fetchOf(options.system.platform, undefined);
  }

  /**
   * Creates a mesh. It opens nothing before its first use.
   *
   * @param how `records`: whether its calls get spans.
   */
  open(visit: Visit, { records = true } = {}): MeshCore {
    const { settings, system, log, codecs, broker: chosen } = this.#options;
    const recorder = records ? this.#options.recorder : undefined;
    const { options } = settings;
    const { namespace, filters = [], selector: strategy = "random", callInterceptors = [] } = options;
    const limits = limitsOf(options.limits);
    const registry = this.#lookups.view(visit.waitUntil);
    const selector = createSelector({ system, registry, log, strategy, filters });
    const lazy = chosen && new LazyBroker(chosen.name, async () => {
      const context = {
        system,
        log,
        limits,
        namespace,
        registry,
        tls: undefined,
        caller,
        [OWN_PARTS]: { os: this.os },
      };
      const created = await createPart(await chosen.load(), context);
      this.#can = created.part.can;
      return created;
    }, this.#can);
    const broker: Broker = lazy ?? options.broker as Broker;
    // A call that nobody awaits is finished, as in a process.
    const finished: Interceptor = (next) => (call) => {
      const output = next(call);
      if (!isPromise(output)) return output;
      visit.until(output);
      output.then(undefined, () => this.#lookups.callFailed(call.service));
      return output;
    };
    const fetch = (url: unknown, init?: RequestInit): Promise<Response> =>
      this.#send(url as string, init!, visit);
    const { os } = this;
    const learn = (): Promise<void> => this.learnBroker(visit);
    const resources: ResourceSettings = {
      setting: (name) => settings.setting(name),
      variables: (prefix) => settings.variables(prefix),
      async plugin(choice) {
        // A store has an outbox.
        if (choice.kind !== "auth") await learn();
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
          const known = os.publishes ? os.knownBroker : null;
          // An outbox names the broker of each event, so that a process can publish what a request has left.
          if (known === undefined) throw unknownBroker(learn);
          return known === null || known instanceof MuonError
            ? placeName(broker.name, chosen?.address ?? broker.address, namespace)
            : known.place;
        },
        os,
        transports: [createHttpTransport({ system, limits, fetch: fetch as typeof globalThis.fetch })],
        resources,
        isolate: settings.host?.lasting ? undefined : { memory: this.#memory, waitUntil: visit.waitUntil },
        owned: lazy === undefined ? [selector] : [lazy, selector],
      },
      { ...options, callInterceptors: [finished, ...callInterceptors] } as MeshOptions,
      serving,
    );
    // Not later: an outbox may be the first to publish, while the resources close.
    const caller: Caller = mesh.use(plainCaller);
    return mesh;
  }

  /** Asks `muon os` for its broker, which outboxes must know. It never rejects. */
  async learnBroker(visit: Visit): Promise<void> {
    if (!this.os.publishes) return;
    await visit.during(() => this.os.broker(visit.mesh.use(plainCaller), visit.mesh.registry))
      .catch((error) => this.#options.log.debug("the broker of muon os is not known", { error }));
  }

  /** The transport greets each node before its first call. That would double the requests here. */
  async #send(url: string, init: RequestInit, visit: Visit): Promise<Response> {
    const { answer, system: { clock } } = this.#options;
    const { address } = placeOf(new URL(url));
    if (address === OWN_ADDRESS) return await answer(new Request(url, init), visit);
    const greets = init.method === "OPTIONS";
    const known = greets ? this.#greetings.get(address) : undefined;
    if (known !== undefined && clock.now() < known.until) {
      return new Response(null, { status: 204, headers: known.headers });
    }
    const channel = address === OS_ADDRESS ? this.os.channel : undefined;
    const sent = channel?.send(url.slice(url.indexOf("/", "http://".length)), init) ?? this.#fetch(url, init);
    const response = await sent.catch((error) => {
      this.#greetings.delete(address);
      throw error;
    });
    if (response.status === 503) this.#greetings.delete(address);
    else if (greets && response.ok) {
      if (this.#greetings.size >= GREETINGS) this.#greetings.clear();
      this.#greetings.set(address, { headers: [...response.headers], until: clock.now() + GREETED });
    }
    return response;
  }
}

function unknownBroker(learn: () => Promise<void>): MuonError {
  void learn();
  return new MuonError("unavailable", "The outbox does not know the broker of muon os yet", {
    id: "muon.outbox",
    notProcessed: true,
  });
}
