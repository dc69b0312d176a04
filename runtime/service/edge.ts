/**
 * A service on the edge. It has no port and no process of its own: the runtime passes each request to it. Only the
 * handler table is kept between requests, because runtimes such as workerd end timers and connections with the request
 * that created them.
 *
 * @module
 */

import type { Broker, LegacyBroker } from "../broker/broker.ts";
import type {
  CallOptions,
  Client,
  ClientOptions,
  PublishOptions,
  Receipt,
  UntypedCall,
} from "../model/call.ts";
import type { Codec } from "../codec/codec.ts";
import type { Codecs } from "../codec/codecs.ts";
import type { Context, Topic } from "../model/context.ts";
import type { ReadOptions, StoredEvent } from "../model/event.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { uuid } from "../system/entropy.ts";
import type { Peer, RequestHead } from "../system/host.ts";
import type { Handler, Interceptor } from "../model/interceptor.ts";
import type { Logger } from "../system/log.ts";
import { failed, ProtocolRouter, toResponse } from "../system/protocol_router.ts";
import type { System } from "../system/platform.ts";
import type { ServiceRecord } from "../model/record.ts";
import type { Resource } from "../model/resource.ts";
import type { Registry } from "../registry/registry.ts";
import type { Strategy } from "../selector/selector.ts";
import { createServer } from "../server/server.ts";
import type { Outgoing, Parent } from "../server/server_call.ts";
import { isPromise, isStream } from "../util/async.ts";
import type { Transport } from "../transport/transport.ts";
import { withoutNull } from "../util/without_null.ts";
import { checkOptions } from "../config/check_options.ts";
import type { Components } from "./components.ts";
import { NOTHING_SERVED, servesNothing } from "./served.ts";
import { notFoundLogger } from "./not_found.ts";
import { MeshCore } from "./mesh.ts";
import { checkNamespaceOf } from "./create_plugin.ts";
import type { MeshOptions } from "../config/options.ts";
import { recordOf } from "./records.ts";

/** Options of `edge`: the options of a service that do not need a port. */
export interface EdgeOptions extends
  Pick<
    MeshOptions,
    | "namespace"
    | "filters"
    | "policy"
    | "limits"
    | "contentType"
    | "callInterceptors"
    | "attemptInterceptors"
    | "onUnobservedError"
    | "log"
    | "logLevel"
    | "settings"
    | "system"
  > {
  /** Codecs in addition to cbor, json and bytes. @default {[]} */
  readonly codecs?: readonly Codec[];
  /**
   * Finds the services that handlers call. This service is registered in it if `advertise` is set. The registry must
   * work on the edge, for example by using `fetch`.
   *
   * @default {none: handlers can only call with the option `address`}
   */
  readonly registry?: Registry;
  /** Carries the events that handlers publish. @default {"http": sends them to the subscribers in the registry} */
  readonly broker?: Broker | LegacyBroker;
  /** Load balancing: `random`, `roundrobin`, `leastconn`, `p2c`, or your own strategy. @default {"random"} */
  readonly selector?: string | Strategy;
  /** Public URL of this service, such as `https://greeter.example.com`. @default {none: it is not registered} */
  readonly advertise?: string;
  /** Id of the node in the registry. @default {the advertised host, so that all isolates are one node} */
  readonly id?: string;
  /** Metadata of the node in the registry. @default {{}} */
  readonly metadata?: Readonly<Record<string, string>>;
  /**
   * How long the registry keeps the record if it is not renewed, in ms. The first request after half of this time
   * renews it, and so does `scheduled`.
   *
   * @default {86_400_000}
   */
  readonly registerTtl?: number;
  /**
   * Origins whose web pages may call this service, such as `https://app.example`. Pages of other origins get status
   * 403. Clients other than browsers send no origin, and are not affected.
   *
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /** @deprecated Use `cors`. */
  readonly origins?: readonly string[];
  /** Run around each handler, outermost first. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
}

const EDGE_OPTIONS: Readonly<Record<keyof EdgeOptions, true>> = {
  namespace: true,
  registry: true,
  broker: true,
  selector: true,
  advertise: true,
  id: true,
  metadata: true,
  registerTtl: true,
  cors: true,
  origins: true,
  interceptors: true,
  filters: true,
  policy: true,
  limits: true,
  contentType: true,
  codecs: true,
  callInterceptors: true,
  attemptInterceptors: true,
  onUnobservedError: true,
  log: true,
  logLevel: true,
  settings: true,
  system: true,
};

/** Parts that are kept as long as the isolate lives. */
export interface EdgeParts {
  /** Clock, random numbers and the machine. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
  /** Transports that are served. */
  readonly transports: readonly Transport[];
  /** Encode and decode values. */
  readonly codecs: Codecs;
}

/** Creates the parts of a service on the edge. */
export interface EdgeAssembler {
  /** Creates the parts that are kept as long as the isolate lives. */
  parts(options: EdgeOptions): EdgeParts;
  /** Creates the parts for the calls that a handler makes. */
  assemble(options: EdgeOptions, parts: EdgeParts): Components;
  /** Returns the definition of a class or instance, and the object that serves it. */
  scan(target: object): { readonly definition: ServiceDefinition; readonly implementation: object };
}

/** A request, and what the runtime knows about it. */
export interface EdgeRequest {
  /** The request. */
  readonly request: Request;
  /** Its method, path and headers. */
  readonly head: RequestHead;
  /** Who sent it. */
  readonly peer: Peer;
  /** Keeps the isolate alive until a promise is settled. */
  waitUntil(promise: Promise<unknown>): void;
}

/** How long to wait after a failed registration, in ms. The next request after that tries again. */
export const RETRY = 1_000;
/** Default time to live of the record, in ms. */
export const REGISTER_TTL = 86_400_000;

/** Handles the requests to a service on the edge. */
export class EdgeCore {
  readonly #parts: EdgeParts;
  readonly #options: EdgeOptions;
  readonly #mounts: ProtocolRouter;
  readonly #records: readonly ServiceRecord[];
  #due = -Infinity;

  /**
   * @param assembler Creates the parts.
   * @param what `services` as {@link EdgeAssembler.scan} returns them, and the user's `options`.
   * @throws {TypeError} If `advertise` is not the URL of a host, an option is unknown, or an implementation lacks a
   * method.
   * @throws {RangeError} If `registerTtl` is not above 0 and finite.
   */
  constructor(
    assembler: EdgeAssembler,
    what: { readonly services: readonly ReturnType<EdgeAssembler["scan"]>[]; readonly options: EdgeOptions },
  ) {
    const { services } = what;
    const options = withoutNull(what.options);
    checkOptions(options, { of: "edge", names: EDGE_OPTIONS });
    const { registerTtl, registry, broker, namespace } = options;
    for (const part of [registry, broker]) if (part !== undefined) checkNamespaceOf(part, namespace);
    if (!((registerTtl ?? REGISTER_TTL) > 0 && registerTtl !== Infinity)) {
      throw new RangeError(`registerTtl must be above 0 ms and finite: current value is ${registerTtl}`);
    }
    const parts = assembler.parts(options);
    const { clock, entropy } = parts.system;
    this.#parts = parts;
    this.#mounts = new ProtocolRouter({ onUnserved: notFoundLogger(parts.log) });
    this.#options = options;
    const outgoing = new MeshOfEachCall(() => new MeshCore(assembler.assemble(options, parts), options));
    const place = placeOf(options.advertise);
    const node = options.id ?? place?.address ?? uuid(entropy);
    const started = clock.wall();
    const server = createServer({
      clock,
      platform: parts.system.platform,
      codecs: parts.codecs,
      outgoing,
      log: parts.log,
      interceptors: [outgoing.interceptor, ...options.interceptors ?? []],
      entropy,
      debug: {
        node,
        started,
        now: () => clock.wall(),
        health: () => "ok",
        registryAway: () => options.registry?.away ?? 0,
      },
    });
    for (const { definition, implementation } of services) {
      server.handle(definition, implementation);
      if (servesNothing(definition)) parts.log.warn(NOTHING_SERVED, { service: definition.name });
      for (const { member: job } of definition.jobs ?? []) {
        parts.log.warn("a service on the edge cannot run @Every: use a cron trigger of the platform", {
          job,
        });
      }
      for (const { topic } of definition.subscriptions) {
        parts.log.warn(
          "a service on the edge cannot handle events: handle them in a service that has a process",
          {
            service: definition.name,
            topic,
          },
        );
      }
    }
    const spoken: string[] = [];
    for (const transport of parts.transports) {
      const protocol = transport.protocol?.(server.accept);
      if (protocol === undefined) continue;
      this.#mounts.mount(protocol);
      spoken.push(protocol.name);
    }
    this.#records = place === undefined
      ? []
      : server.services.map(({ definition }) =>
        recordOf({ ...definition, subscriptions: [] }, {
          id: node,
          address: place.address,
          metadata: {
            ...options.metadata,
            registry: options.registry?.name ?? "",
            server: "muon",
            transport: parts.transports[0]?.name ?? "",
            muon: spoken.join(","),
            secure: String(place.secure),
          },
        })
      );
  }

  /** Returns the response to a request. */
  async answer({ request, head, peer, waitUntil }: EdgeRequest): Promise<Response> {
    if (this.#parts.system.clock.now() >= this.#due) waitUntil(this.register());
    const protocol = this.#mounts.http(head);
    if (protocol === undefined) return toResponse(this.#mounts.notFound(head));
    try {
      return await protocol.fetch(request, peer);
    } catch (error) {
      this.#parts.log.error("protocol failed", { protocol: protocol.name, path: head.path, error });
      return toResponse(failed(head, protocol));
    }
  }

  /**
   * Registers the service, or renews its record, if the options have a registry and `advertise`. A failure is logged,
   * and a later request tries again.
   */
  async register(): Promise<void> {
    const { registry } = this.#options;
    const ttl = this.#options.registerTtl ?? REGISTER_TTL;
    const { clock } = this.#parts.system;
    // Set before the registration is done, so that concurrent requests do not register as well.
    this.#due = clock.now() + ttl / 2;
    if (registry === undefined) return;
    try {
      await Promise.all(this.#records.map((record) => registry.register(record, { ttl })));
    } catch (error) {
      this.#due = clock.now() + RETRY;
      this.#parts.log.warn("cannot register; the next request will try again", {
        registry: registry.name,
        error,
      });
    }
  }
}

/**
 * Creates a mesh for each handler that makes calls. The mesh is created at the handler's first call. It is closed when
 * the handler ends, or when the stream that it returned ends.
 */
class MeshOfEachCall implements Outgoing {
  readonly #make: () => MeshCore;
  readonly #of = new WeakMap<object, MeshCore>();

  constructor(make: () => MeshCore) {
    this.#make = make;
  }

  /** Closes the mesh when the handler ends. It must be the outermost interceptor. */
  readonly interceptor: Interceptor = (next: Handler): Handler => (invocation) => {
    const done = () => this.#close(invocation.context!);
    const settled = (output: unknown) => {
      if (isStream(output)) return untilEnded(output, done);
      done();
      return output;
    };
    const failed = (error: unknown) => {
      done();
      throw error;
    };
    let output: unknown;
    try {
      output = next(invocation);
    } catch (error) {
      failed(error);
    }
    return isPromise(output) ? output.then(settled, failed) : settled(output);
  };

  clientFrom<T>(parent: Parent, client: {
    readonly service: string | ServiceDefinition<T>;
    readonly options: ClientOptions | undefined;
  }): Client<T> {
    return this.#mesh(parent).clientFrom<T>(parent, client);
  }

  callFrom<T>(parent: Parent, call: {
    readonly service: string;
    readonly endpoint: string;
    readonly input: unknown;
    readonly options: CallOptions | undefined;
  }): UntypedCall<T> {
    return this.#mesh(parent).callFrom<T>(parent, call);
  }

  publish(
    topic: string | Topic,
    event: unknown,
    options: PublishOptions & { parent: Parent },
  ): Promise<Receipt> {
    return this.#mesh(options.parent).publish(topic, event, options);
  }

  cancelEvent(topic: string | Pick<Topic, "name">, id: string): Promise<boolean> {
    return this.#make().cancelEvent(topic, id);
  }

  read(topic: string | Topic, options: ReadOptions): AsyncIterable<StoredEvent<never>> {
    return this.#make().read(topic, options);
  }

  use<T>(resource: Resource<T>, context: Context): T {
    return this.#mesh(context).use(resource, context);
  }

  /** Returns the mesh of a handler. `context` is the handler's context, which is the parent of its calls. */
  #mesh(context: object): MeshCore {
    let mesh = this.#of.get(context);
    if (mesh === undefined) {
      mesh = this.#make();
      this.#of.set(context, mesh);
    }
    return mesh;
  }

  #close(context: object): void {
    const mesh = this.#of.get(context);
    this.#of.delete(context);
    void mesh?.[Symbol.asyncDispose]();
  }
}

async function* untilEnded(items: AsyncIterable<unknown>, done: () => void): AsyncGenerator<unknown, void> {
  try {
    yield* items;
  } finally {
    done();
  }
}

/** Converts a URL to what a record needs: `host:port`, and whether to use TLS. */
function placeOf(
  advertise: string | undefined,
): { readonly address: string; readonly secure: boolean } | undefined {
  if (advertise === undefined) return undefined;
  const url = URL.canParse(advertise) ? new URL(advertise) : undefined;
  if ((url?.protocol !== "https:" && url?.protocol !== "http:") || url.pathname !== "/") {
    throw new TypeError(
      `advertise must be the URL of a host, as https://greeter.example.com: current value is ${
        JSON.stringify(advertise)
      }`,
    );
  }
  const secure = url.protocol === "https:";
  return { address: `${url.hostname}:${url.port || (secure ? 443 : 80)}`, secure };
}
