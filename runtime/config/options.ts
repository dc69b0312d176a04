/**
 * Options of a mesh and of a service. Most have a flag, too; some can only be set in code.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import type { Codec, CodecName } from "../codec/codec.ts";
import type { MuonError } from "../base/model/errors.ts";
import type { Filter, Weight } from "../base/model/selection.ts";
import type { Interceptor } from "../base/model/interceptor.ts";
import type { LogFields, LogFormat, Logger, LogLevel } from "../base/log/log.ts";
import type { DialTlsOptions, System } from "../base/system/platform.ts";
import type { Packages } from "../base/system/packages.ts";
import type { CallPolicy, Limits, RetryPolicy } from "../base/model/policy.ts";
import type { PolicyProvider } from "../base/model/policy_provider.ts";
import type { AnyResource } from "../base/model/resource.ts";
import type { Registry } from "../registry/registry.ts";
import type { EjectionPolicy } from "../selector/ejection.ts";
import type { Strategy } from "../selector/selector.ts";
import type { Transport } from "../transport/transport.ts";
import type { OwnFlags, OwnFlagValues } from "../base/model/custom_flags.ts";
import type { ConfiguredPlugin, PluginDefinition } from "../plugin/plugin.ts";
import type { Mesh } from "../mesh/mesh.ts";
import type { Service } from "../service/service.ts";
import type { Web } from "../service/web.ts";

/** Keys and certificates for outgoing calls, in PEM. */
export type MeshTls = DialTlsOptions;

/** Keys and certificates of a service, in PEM. With `cert` and `key`, the service listens with TLS. */
export interface ServiceTls extends MeshTls {
  /** Certificate authorities for verifying callers. If set, callers must present a certificate. */
  readonly clientCa?: string;
}

/** The second argument of `action`. */
export interface ActionContext {
  /** The service, not started yet. */
  readonly service: Service;
  /** Command-line arguments that are not flags. */
  readonly args: readonly string[];
  /** Connects a mesh with the same flags and options, for calls without starting the service. Dispose it after use. */
  connect(): Promise<Mesh>;
}

/**
 * Runs before or after a service starts or stops. An error fails the start; a stop continues and throws it at the end.
 */
export type Hook = (service: Service) => unknown;

/** Options of `connect`. */
export interface MeshOptions {
  /**
   * Keeps the registry, topics, stores and locks apart from those of other namespaces, and of processes without one: up
   * to 32 lower-case letters, digits and `-`.
   *
   * @default {none}
   */
  readonly namespace?: string | undefined;
  /**
   * Plugins that flags, variables and options can choose by name. Their own flags become available, too. Codec plugins
   * are always in use, as if they were listed in `codecs`.
   *
   * @default {[]}
   */
  readonly plugins?: readonly PluginDefinition[];
  /**
   * Optional packages that the program has imported itself, such as `{ ioredis }`, for a bundler or a package manager
   * that hides them from muon. They serve the whole process.
   *
   * @default {muon imports each when it is needed}
   */
  readonly packages?: Packages;
  /**
   * A name such as `file`, `consul` or `kubernetes`, a plugin, or an implementation. A plugin is given by name, path or package, or
   * with its options: `consul({ address })`. A name can be a URL with the address: `consul://10.0.0.2:8500`.
   *
   * A flag always overrides this option. Variables and the config file override it only if it is a name.
   *
   * @default {"file"}
   */
  readonly registry?: string | ConfiguredPlugin<"registry"> | Registry;
  /** Address of the registry: for `file` a directory, for `denokv` the path of a file or the URL of a remote KV. */
  readonly registryAddress?: string;
  /**
   * `sqlite`, `http`, `memory`, a plugin, or an implementation, as for `registry`.
   *
   * @default {"memory" with the registry `memory`; "sqlite" with `file`, outside of a pod; else there is none}
   */
  readonly broker?: string | ConfiguredPlugin<"broker"> | Broker;
  /** Address of the broker's server, or the path of its file. */
  readonly brokerAddress?: string;
  /**
   * The topics that belong to other programs, each with the URL of its broker: `{ orders: "kafka://10.0.0.2:9092" }`. A name may
   * be a pattern, such as `orders.>`. Such a topic has no namespace, carries no account, and is never created. With
   * `inMemory()`, it runs in memory. `--external_topics` adds topics, and overrides those of the same name.
   *
   * @default {none}
   */
  readonly externalTopics?: Readonly<Record<string, string>> | undefined;
  /**
   * With `ws`, `http` or `mucp`, all three are in use, and this one is preferred. With `memory`, a plugin or an
   * implementation, only that one is in use.
   *
   * @default {"ws"}
   */
  readonly transport?: string | ConfiguredPlugin<"transport"> | Transport;
  /** Address of the transport's server, as for `nats` and `rabbitmq`. */
  readonly transportAddress?: string;
  /** Load balancing: `random`, `roundrobin`, `leastconn`, `p2c`, a plugin, or a strategy. @default {"random"} */
  readonly selector?: string | ConfiguredPlugin<"selector"> | Strategy;
  /**
   * Filters that exclude nodes from every call. A node must pass all of them, but only one of several `address=` filters of
   * `--selector_filter`.
   *
   * @default {[]}
   */
  readonly filters?: readonly Filter[];
  /**
   * Weights that set each node's share of the calls. Several weights are multiplied. In `--selector_weight`, all shares of one
   * label form one weight.
   *
   * @default {[]}
   */
  readonly weights?: readonly Weight[];
  /** When to stop calling a failing node, and for how long; `false`: never. @default {EJECTION} */
  readonly ejection?: Partial<EjectionPolicy> | false;
  /** Number of nodes of each service to call as long as they are not busy; `false`: all. @default {SUBSET} */
  readonly subset?: number | false;
  /**
   * The stores and brokers to use although their servers can lose confirmed data, such as `["redis-store"]` for a Redis
   * without `appendonly`. Each is a plugin's name with `-store` or `-broker`. `true` stands for all, including
   * `sqlite-store`, which then does not wait for the disk. @default {false}
   */
  readonly acceptDataLoss?: boolean | readonly string[];
  /** Timeouts and retries. @default {CALL_POLICY} */
  readonly policy?: Partial<CallPolicy> | PolicyProvider;
  /** Limits for calls and messages, such as the largest message. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
  /**
   * Time between the pings that check a connection of muon.v1 or gRPC, in ms.
   *
   * @default {15_000 with muon.v1; with gRPC, 10_000 to muon, 60_000 to other clients and 300_000 to other servers}
   */
  readonly keepaliveTime?: number;
  /** Time in which the peer must answer such a ping, in ms. @default {30_000 with muon.v1, 20_000 with gRPC} */
  readonly keepaliveTimeout?: number;
  /** Content type of inputs, if a call sets none. @default {"application/cbor"; "application/json" to Go Micro} */
  readonly contentType?: string;
  /**
   * Codecs in addition to CBOR, JSON and bytes, for calls, streams and events. Handlers accept their content types, and
   * the option `contentType` can name them. Both sides need the codec. `"msgpack"` and `"bson"` are built in, but need
   * the packages `@msgpack/msgpack` and `bson`. `"bsonrpc"` is Go Micro's BSON-RPC.
   *
   * @default {[]}
   */
  readonly codecs?: readonly (Codec | ConfiguredPlugin<"codec"> | CodecName)[];
  /** Run once around each outgoing call, stream and publication, with all its retries. @default {[]} */
  readonly callInterceptors?: readonly Interceptor[];
  /** Run around each attempt of an outgoing call. @default {[]} */
  readonly attemptInterceptors?: readonly Interceptor[];
  /** Called with the error of a failed call that nothing awaits. @default {the error is logged} */
  readonly onUnobservedError?: (error: MuonError) => void;
  /**
   * For an error tracker. Gets the errors of methods, subscriptions, jobs, steps and muon itself, whatever the log level
   * is. `fields` are `level`, `message` and the other fields of the log line, without secrets. A stop waits up to 10 s
   * for the promises that it has returned.
   *
   * @default {errors are only logged}
   */
  readonly onError?: (error: unknown, fields: LogFields) => unknown;
  /**
   * Names of services to wait for. `connect` resolves, or the service starts, when a node of each has responded.
   *
   * @default {[]}
   */
  readonly waitFor?: readonly string[];
  /** How long to wait for them before `connect` or the start fails, in ms; `Infinity`: no limit. @default {30_000} */
  readonly waitTimeout?: number;
  /** Logger for muon's own messages and those of `ctx.log`. @default {writes to stderr} */
  readonly log?: Logger;
  /** Lowest level that is logged, also with `log`. @default {"info"; with `log`, every level} */
  readonly logLevel?: LogLevel;
  /**
   * Format of muon's own logger: `text` for people, or `json` with one object per line.
   *
   * @default {"text" if stderr is a terminal, else "json"}
   */
  readonly logFormat?: LogFormat;
  /**
   * File to which the log is appended in place of stderr, one JSON object a line. It may be rotated at any time. With
   * `log`, both get the lines.
   *
   * @default {none}
   */
  readonly logFile?: string;
  /**
   * Certificate authorities for verifying nodes, and the client certificate for nodes that require one.
   *
   * @default {the system's authorities}
   */
  readonly tls?: MeshTls;
  /**
   * Returns renewed keys and certificates. It is called each minute, and new connections use the result. `tls` has the
   * initial ones. Files that flags name are read again without this option.
   *
   * @default {none: those of `tls` stay}
   */
  readonly renewTls?: () => MeshTls | Promise<MeshTls>;
  /**
   * Settings of resources and flags of plugins, by name, such as `{ kv: "redis://10.0.0.2", broker_retention: "30d" }`.
   * Flags, variables and the config file override them. A misspelt name, or that of an option's flag, fails the start.
   *
   * @default {{}}
   */
  readonly settings?: Readonly<Record<string, string>>;
  /**
   * Flags that the options in code override, such as `["server_address", "registry"]`, as the options of Go Micro's
   * `Init` do. The command line, variables and the config file cannot set them. `registry`, `broker` and `transport`
   * each go together with their address.
   *
   * @default {[]}
   */
  readonly overrideFlags?: readonly string[];
  /** Whether the variables `MUON_*` and `MICRO_*` are read. A test may turn them off. @default {true} */
  readonly environment?: boolean;
  /** Clock, random numbers and platform. @default {those of the runtime} */
  readonly system?: System;
  /**
   * Keeps a test away from real data; `inMemory()` sets it. It gets the system, and returns the one to use. With it, only
   * code chooses the registry, broker, transport and stores, and `environment` is off by default.
   *
   * @default {none}
   */
  readonly sandbox?: (system: System) => System;
}

/** Options of `createService`. */
export interface ServiceOptions<F extends OwnFlags = OwnFlags> extends MeshOptions {
  /**
   * Service name for functions passed to `subscribe`, and for a service without a class. `--server_name` also renames a class, if
   * the process has only one.
   */
  readonly name?: string;
  /** Version of services that set none themselves. @default {"latest"} */
  readonly version?: string;
  /** Id of this process; the id of each of its nodes is `<service>-<id>`. @default {a UUID} */
  readonly id?: string;
  /** Metadata in the record of every node of this process. @default {{}} */
  readonly metadata?: Readonly<Record<string, string>>;
  /** `host:port` to listen on; `:port` listens on loopback. @default {"127.0.0.1:0"} */
  readonly address?: string;
  /**
   * `host:port` to register, which other processes call.
   *
   * @default {where it listens; for `0.0.0.0` and `[::]` the machine's first private address, else its first public
   * one}
   */
  readonly advertise?: string;
  /**
   * `host:port` of a second port that serves only the site of `web`, with the routes that methods declare with `http`:
   * no other calls, no `Debug`, no `/metrics`.
   *
   * @default {none}
   */
  readonly publicAddress?: string;
  /**
   * The site to serve at `publicAddress`: its hosts, its Hono application, its files. See `defineWeb` of `@muon/muon/web`.
   *
   * @default {none: `publicAddress` and `fetchHandler` then fail the start}
   */
  readonly web?: Web;
  /**
   * Lets processes of the same user share the port of `publicAddress` (`SO_REUSEPORT`), so that a new version can start
   * before the old version stops. Both need the option. The start fails on a system that cannot share a port.
   *
   * @default {false}
   */
  readonly publicReusePort?: boolean;
  /**
   * Origins whose pages may call from a browser, such as `https://app.example`; `*`: all, without cookies. Pages that
   * the service itself serves are always allowed, if it is called by an IP address, `localhost` or the advertised name.
   *
   * @default {[]}
   */
  readonly cors?: readonly string[];
  /**
   * Keys and certificates. Needed to listen beyond loopback, unless `insecure` is set. The service also presents its certificate
   * to nodes that it calls. An expired certificate does not fail the start: muon only logs a warning.
   */
  readonly tls?: ServiceTls;
  /**
   * Returns renewed keys and certificates. It is called each minute, and new connections use the result. `tls` has the
   * initial ones. Files that flags name are read again without this option.
   *
   * @default {none: those of `tls` stay}
   */
  readonly renewTls?: () => ServiceTls | Promise<ServiceTls>;
  /**
   * Allows listening beyond loopback without TLS: everyone on that network can read and make calls.
   *
   * @default {false}
   */
  readonly insecure?: boolean;
  /**
   * Lets the service's own port serve callers with public addresses, although it listens on a wildcard address without
   * client certificates. Everyone who reaches the port can then call every method.
   *
   * @default {false}
   */
  readonly allowPublicPeers?: boolean;
  /** Time after which a record expires unless it is renewed, in ms. @default {60000} */
  readonly registerTtl?: number;
  /**
   * How often records are renewed, in ms: at most half of `registerTtl`.
   *
   * @default {20000; a third of a `registerTtl` below 40000}
   */
  readonly registerInterval?: number;
  /** How long a stopping service waits for calls and events in progress, in ms. @default {10000} */
  readonly stopTimeout?: number;
  /**
   * Maximum number of calls and streams in progress in this process, over all transports. Further ones are refused with
   * `resource_exhausted` before their handler runs, and the caller tries another node. @default {no limit}
   */
  readonly maxConcurrentCalls?: number;
  /**
   * Whether calls wait in a queue while the thread is busy, and are refused if they would be late. `false`: each call starts when
   * it is read, and a lasting peak can leave the node working only for callers that have left.
   *
   * @default {true, unless the clock is virtual}
   */
  readonly overloadQueue?: boolean;
  /**
   * How events are redelivered after their handler failed. `retry` of a subscription overrides it.
   *
   * @default {the broker's: 20 times over 7 to 14 minutes with `sqlite`, 3 times within a second with `http` and
   * `memory`}
   */
  readonly eventRetry?: Partial<RetryPolicy>;
  /**
   * Run around each handler of this process, for calls, streams and events; the first is the outermost. Most events carry no
   * account of a caller, so put authentication into `interceptors` of `@Service` or `@Method`. @default {[]}
   */
  readonly interceptors?: readonly Interceptor[];
  /**
   * Opens an async context for each call, event, job, step and request to a route, as `Sentry.withIsolationScope` does.
   * It must call `begin` at once. The interceptors, the handler and `onError` then run in that context.
   *
   * @default {none}
   */
  readonly withScope?: (begin: () => void) => unknown;
  /** Resources that are opened before the service listens, besides those in `uses` of `@Service`. @default {[]} */
  readonly uses?: readonly AnyResource[];
  /** Whether to serve `/healthz`, `/readyz` and `/metrics` on the service's port. @default {true} */
  readonly ops?: boolean;
  /**
   * Whether to serve gRPC on the service's port. On Deno and Bun, this replaces the runtime's own HTTP server.
   *
   * @default {true on Node, with the transport `grpc`, or if a service comes from a `.proto` file}
   */
  readonly grpc?: boolean;
  /**
   * Readiness checks by name, which run in the background and for `/readyz`. The node is not ready if one throws, returns
   * `false` or takes longer than `checkTimeout`. Nodes that are ready then get its work. @default {{}}
   */
  readonly checks?: Readonly<Record<string, () => unknown>>;
  /** How long each readiness check may take, also that of a resource, in ms. @default {1000} */
  readonly checkTimeout?: number;
  /**
   * Age at which a caller is sent to a new connection, in ms, plus or minus a tenth. Its open calls and streams continue.
   * So callers behind a load balancer find new nodes.
   *
   * @default {connections have no maximum age}
   */
  readonly maxConnectionAge?: number;
  /** Run before the service starts to listen. @default {[]} */
  readonly beforeStart?: Hook | readonly Hook[];
  /** Run when other processes can find the service. @default {[]} */
  readonly afterStart?: Hook | readonly Hook[];
  /** Run when a stop begins. The service still accepts calls, but is no longer ready. @default {[]} */
  readonly beforeStop?: Hook | readonly Hook[];
  /** Run after everything is closed. @default {[]} */
  readonly afterStop?: Hook | readonly Hook[];
  /** Your own command-line flags, which `run` reads. @default {{}} */
  readonly flags?: F;
  /** Called by `run` before it starts the service. If it returns `false`, the service does not start. */
  action?(flags: OwnFlagValues<F>, context: ActionContext): void | boolean | Promise<void | boolean>;
}

/** Default of the option `waitTimeout`, in ms. */
export const WAIT_TIMEOUT = 30_000;

/** Default times of a service, in ms. */
export const SERVICE_DEFAULTS = {
  registerTtl: 60_000,
  registerInterval: 20_000,
  stopTimeout: 10_000,
  checkTimeout: 1_000,
} as const;

/** The options of a mesh, and those that only `connect` has. */
export type ConnectOptions = MeshOptions & {
  /**
   * The URL of a Cloudflare Worker that has `withAdmin`. The mesh then uses the services, the broker and the stores of that
   * Worker, whatever other options and variables choose. The variable `MUON_ADMIN_SECRET` must have the Worker's secret.
   *
   * @default {none}
   */
  readonly worker?: string | undefined;
};
