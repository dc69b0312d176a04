/**
 * The client with which the edge reaches the services of `muon os`. Their registered addresses are often private, so
 * services that run on the same server as the registry are called at the registry's URL, with the registry's
 * credentials.
 *
 * @module
 */

import type { CallOptions, Credentials } from "../../../runtime/base/model/call.ts";
import type { Caller } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import type { Channel, Registry } from "../../../runtime/registry/registry.ts";
import type { OsBroker } from "../../bridge/wire.ts";
import { abortAfter, type Clock } from "../../../runtime/base/system/clock.ts";

/** A placeholder address in service records, which stands for the URL of the registry. */
export const OS_ADDRESS = "os.invalid:80";
/** The service of `muon os` that publishes events on behalf of the edge. */
export const EVENT_SERVICE = "muon.event";

/** The timeout for checking whether a service of `muon os` is running, and for querying its broker, in ms. */
const PROBE_TIMEOUT = 2_000;
/**
 * How long the result of querying the broker is cached, in ms: `found` if the broker is usable, and `missing` if it is
 * not.
 */
const BROKER_CACHE_TTL = { found: 60_000, missing: 5_000 };

/** Options of {@link EdgeOsClient}. */
export interface EdgeOsClientOptions {
  /** Advice for error messages: what the platform offers instead of the broker of `muon os`. @default {""} */
  readonly advice?: string | undefined;
  /** The registry, or `undefined` if there is none. */
  readonly registry: Registry | undefined;
  /** The token to use if the registry client has no token. */
  readonly token: string | undefined;
  /** Whether the edge publishes through `muon os`, because it has no broker of its own. */
  readonly publishes: boolean;
  /** The clock. */
  readonly clock: Clock;
}

/** Finds and calls the services of `muon os`, and caches what the isolate has learned about them. */
export class EdgeOsClient {
  /** The channel that sends requests to the registry's server, or `undefined` if the registry is not `muon`. */
  readonly channel: Channel | undefined;
  /** The credentials for `muon os`. They are sent only to muon's own services, whose names nobody else can register. */
  readonly credentials: Credentials;
  /** Whether the edge publishes through `muon os`. */
  readonly publishes: boolean;
  /** Whether the registry had subscribers of the `http` broker, and until when that result is cached. */
  readonly httpSubscribers = { exist: false, until: -Infinity };
  readonly #clock: Clock;
  readonly #registry: Registry | undefined;
  readonly #advice: string;
  #isInNamespace = false;
  #cachedBroker: { readonly found: OsBroker | MuonError; readonly until: number } | undefined;

  constructor({ registry, token: fallbackToken, publishes, clock, advice = "" }: EdgeOsClientOptions) {
    const channel = this.channel = registry?.osChannel;
    this.publishes = publishes;
    this.#clock = clock;
    this.#advice = advice;
    this.#registry = registry;
    this.credentials = async ({ service }): Promise<Record<string, string>> => {
      const token = service.startsWith("muon.") ? await channel?.token() ?? fallbackToken : undefined;
      return token === undefined ? {} : { authorization: `Bearer ${token}` };
    };
    this.credentials.refused = () => channel?.refused();
  }

  /**
   * The cached result of querying the broker of `muon.event`: its description, or the error that says why the edge
   * cannot use it.
   */
  get knownBroker(): OsBroker | MuonError | undefined {
    return this.#cachedBroker?.found;
  }

  /** Whether the events of the edge go to the broker of `muon os`. */
  get sharesBroker(): boolean {
    return this.knownBroker !== undefined && !(this.knownBroker instanceof MuonError);
  }

  /**
   * Returns the record of a service of `muon os` that runs at the URL of the registry, or `undefined` for any other
   * service.
   */
  async find(name: string): Promise<ServiceRecord[] | undefined> {
    if (this.channel === undefined || !/^muon\.[a-z]+$/.test(name)) return undefined;
    await this.#checkNamespace(name);
    using timeout = abortAfter(this.#clock, PROBE_TIMEOUT);
    const headers = { "content-type": "application/json" };
    try {
      const requestInit = {
        method: "POST",
        headers,
        body: "{}",
        redirect: "manual",
        signal: timeout.signal,
      } as const;
      const response = await this.channel.send(`/${name}.Debug/Health`, requestInit);
      await response.arrayBuffer();
      if (response.status === 404 || response.status === 501) return undefined;
      if (!response.ok) throw new Error(`HTTP ${response.status}`);
    } catch (cause) {
      throw new MuonError(
        "unavailable",
        `Cannot reach ${name} at the URL of the registry. Is muon os running?`,
        {
          id: "muon.registry",
          notProcessed: true,
          cause,
        },
      );
    }
    const node = { id: name, address: OS_ADDRESS, metadata: { muon: "connect", server: "muon" } };
    return [{ name, version: "", metadata: {}, endpoints: [], nodes: [node] }];
  }

  /**
   * Checks once, by querying the registry, that `muon os` is in the caller's namespace. The registry is the only
   * service of `muon os` that receives the caller's namespace, and it rejects any namespace but its own.
   */
  async #checkNamespace(name: string): Promise<void> {
    if (this.#isInNamespace) return;
    await this.#registry!.getService(name).then(() => this.#isInNamespace = true, (error) => {
      // Accept `permission_denied`: an account may be allowed to use a store without having an access rule for the
      // registry.
      if (Object(error).status !== "permission_denied") throw error;
      this.#isInNamespace = true;
    });
  }

  /** Calls a service of `muon os` with the registry's credentials. */
  async call<T>(
    caller: Caller,
    [service, endpoint]: readonly [string, string],
    input?: unknown,
    options?: CallOptions,
  ): Promise<T> {
    const callOptions = { ...options, credentials: this.credentials, contentType: "application/cbor" };
    return await caller.call<T>(service, endpoint, input, callOptions);
  }

  /**
   * Returns the broker of `muon.event`, or an error that says why the edge cannot use it: the service is not running,
   * or rejects the credentials.
   *
   * @throws {MuonError} If `muon.event` does not respond, and no usable broker is cached.
   */
  async broker(caller: Caller, registry: Registry): Promise<OsBroker | MuonError> {
    const cachedBroker = this.#cachedBroker;
    if (cachedBroker !== undefined && this.#clock.now() < cachedBroker.until) return cachedBroker.found;
    const queryBroker = async (): Promise<OsBroker | MuonError> => {
      if ((await registry.getService(EVENT_SERVICE)).length === 0) {
        return unusableBrokerError(`is not registered: run muon os${this.#advice}`);
      }
      return await this.call<OsBroker>(caller, [EVENT_SERVICE, "Event.Abilities"], undefined, {
        timeout: PROBE_TIMEOUT,
      });
    };
    const foundBroker = await queryBroker().catch((thrown) => {
      const { status, detail } = MuonError.from(thrown);
      if (status === "permission_denied" || status === "unauthenticated") {
        return unusableBrokerError(`refuses the edge: ${detail}`);
      }
      if (cachedBroker === undefined || cachedBroker.found instanceof MuonError) throw thrown;
      return cachedBroker.found;
    });
    this.#cachedBroker = {
      found: foundBroker,
      until: this.#clock.now() +
        (foundBroker instanceof MuonError ? BROKER_CACHE_TTL.missing : BROKER_CACHE_TTL.found),
    };
    return foundBroker;
  }
}

function unusableBrokerError(reason: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `The edge publishes through ${EVENT_SERVICE}, which ${reason}`,
    {
      id: "muon.broker",
      notProcessed: true,
    },
  );
}
