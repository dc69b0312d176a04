/**
 * The options of a service on the edge, and the options that an entry module and a platform add.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { Broker } from "../../runtime/broker/broker.ts";
import type { Codec } from "../../runtime/codec/codec.ts";
import type { ServiceOptions } from "../../runtime/config/options.ts";
import type { ConfiguredPlugin, PluginDefinition } from "../../runtime/plugin/plugin.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type { Strategy } from "../../runtime/selector/selector.ts";
import type { LogFields } from "../../runtime/base/log/log.ts";
import type { Web } from "../../runtime/service/web.ts";

/** Variables and bindings: workerd's `env`, or the environment variables of Deno and Bun. */
export type EdgeEnvironment = Readonly<Record<string, unknown>>;

/** Options of `edge`: the options of a service that do not need a port. */
export interface EdgeOptions extends
  Pick<
    ServiceOptions,
    | "namespace"
    | "acceptDataLoss"
    | "filters"
    | "policy"
    | "limits"
    | "contentType"
    | "interceptors"
    | "callInterceptors"
    | "attemptInterceptors"
    | "onUnobservedError"
    | "log"
    | "logLevel"
    | "logFormat"
    | "settings"
    | "environment"
    | "system"
    | "uses"
    | "checks"
    | "eventRetry"
  > {
  /**
   * What callers may use without authentication. With `"routes"`, only the `http` routes of methods are public.
   * Everything else needs a service binding, or a caller that proves that it has the same `MUON_EDGE_SECRET`.
   *
   * @default {"routes"}
   */
  readonly public?: "routes" | "all";
  /**
   * The site to serve: its hosts, its Hono application, its files. See `defineWeb` of `@muon/muon/web`.
   *
   * @default {`defineWeb()` on workerd and Deno Deploy. Elsewhere, a service with routes needs the option}
   */
  readonly web?: Web;
  /**
   * Registries, brokers, stores and providers that variables and options can choose by name. A transport in this list
   * is served in addition to `http`.
   *
   * @default {[]}
   */
  readonly plugins?: readonly PluginDefinition[];
  /** Codecs in addition to cbor, json and bytes. @default {[]} */
  readonly codecs?: readonly Codec[];
  /**
   * The registry in which handlers find the services that they call. This service is registered there if `advertise` is
   * set. The registry client is reused between requests, so on workerd it must not hold a connection open.
   *
   * @default {none: handlers can call the services of this module, and others with the option `address`}
   */
  readonly registry?: Registry | ConfiguredPlugin<"registry"> | string;
  /**
   * The broker for the events that handlers publish. If it is a plugin, a new instance is created for each request that
   * publishes.
   *
   * @default {"muon": the broker of `muon os`}
   */
  readonly broker?: Broker | ConfiguredPlugin<"broker"> | string;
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
   * renews the record, and so does the `scheduled` handler.
   *
   * @default {86_400_000}
   */
  readonly registerTtl?: number;
  /**
   * Origins whose web pages may call this service, such as `https://app.example`. Pages of other origins get status
   * 403. On workerd and Deno Deploy, the pages of the service's own host may always call. Clients other than browsers
   * send no origin, and are not affected.
   *
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /**
   * A callback for an error tracker. It receives each error that is logged, such as an error that a method, a
   * subscription or a job has thrown. `fields` are `level`, `message` and the other fields of the log line, without
   * secrets. A method's `MuonError` is reported only if its status is `internal`, `unknown`, `unimplemented` or
   * `data_loss`. After its response, a request waits up to 10 seconds for an asynchronous report.
   *
   * @default {errors are only logged}
   */
  readonly onError?: (error: unknown, fields: LogFields) => unknown;
}

/** What a platform, such as Cloudflare, provides to services that run entirely on it, without servers. */
export interface EdgeHost {
  /** The drivers of the platform, as plugins. */
  readonly plugins?: readonly PluginDefinition[];
  /** Default values for settings that the user does not set, such as `registry`, `broker`, `kv` and `db`. */
  readonly defaults?: Readonly<Record<string, string>>;
  /** The `fetch` function that sends the calls that handlers make. @default {the global `fetch`} */
  readonly fetch?: typeof globalThis.fetch | undefined;
  /** Whether timers and connections outlive a request, so that resources stay open. @default {false} */
  readonly lasting?: boolean;
  /** Whether the platform itself delivers the events of subscriptions to the service. @default {false} */
  readonly delivers?: boolean;
  /** Whether the platform's store wakes workflow runs when they are due. @default {false} */
  readonly wakesWorkflows?: boolean;
  /**
   * Advice that is appended to the error message if a workflow, a subscription or an event is not supported.
   * @default {""}
   */
  readonly advice?: string;
}

/** The user's options, with the {@link EdgeHost} that a platform's entry module may have added. */
export type HostedOptions = EdgeOptions & { readonly edgeHost?: EdgeHost };

/** What a platform's entry module adds to the warm-up. */
export interface HostWarmUp {
  /** Options with the platform's drivers, and the resources to open. */
  readonly options: HostedOptions;
  /** Fake bindings that replace the platform's real bindings. */
  readonly environment: EdgeEnvironment;
  /** A handler that uses the resources, so that their code is compiled. */
  readonly handle: (ctx: Context) => Promise<unknown>;
}
