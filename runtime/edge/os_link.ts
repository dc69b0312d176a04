/**
 * How the edge reaches the services of `muon os`. Their registered addresses are often private, so those that run where
 * the registry does are called at its URL, with its login.
 *
 * @module
 */

import type { BrokerAbilities } from "../broker/broker.ts";
import type { CallOptions, Credentials } from "../model/call.ts";
import type { Caller } from "../model/context.ts";
import { MuonError } from "../model/errors.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import { type Channel, channelOf } from "../registry/muon/channel.ts";
import type { Registry } from "../registry/registry.ts";
import { abortAfter, type Clock } from "../system/clock.ts";

/** Stands for the URL of the registry in records. */
export const OS_ADDRESS = "os.invalid:80";
/** The service that publishes for the edge. */
export const EVENT_SERVICE = "muon.event";

/** How long a request for the presence of a service, or for its broker, may take, in ms. */
const TIMEOUT = 2_000;
/** How long the description of the broker is used again, in ms: if there is one, and if not. */
const KNOWN = { found: 60_000, missing: 5_000 };

/** The output of `Event.Abilities`. */
export interface OsBroker {
  /** Name of its plugin. */
  readonly name: string;
  /** Its name and address, as outboxes write them. */
  readonly place: string;
  /** What it supports. */
  readonly can: BrokerAbilities;
}

/** Options of {@link OsLink}. */
export interface OsLinkOptions {
  /** What the platform offers in place of the broker of `muon os`. @default {""} */
  readonly advice?: string | undefined;
  /** The registry; `undefined`: there is none. */
  readonly registry: Registry | undefined;
  /** The token, if the registry has none. */
  readonly token: string | undefined;
  /** Whether the edge has no broker of its own. */
  readonly publishes: boolean;
  /** Clock. */
  readonly clock: Clock;
}

/** What an isolate knows about `muon os`. */
export class OsLink {
  /** The way to the registry's server; `undefined`: the registry is not `muon`. */
  readonly channel: Channel | undefined;
  /** The login. Only muon's own services get it, whose names nobody else can register. */
  readonly credentials: Credentials;
  /** Whether the edge publishes through `muon os`. */
  readonly publishes: boolean;
  readonly #clock: Clock;
  readonly #registry: Registry | undefined;
  readonly #advice: string;
  #isInNamespace = false;
  #broker: { readonly found: OsBroker | MuonError; readonly until: number } | undefined;

  constructor({ registry, token: given, publishes, clock, advice = "" }: OsLinkOptions) {
    const channel = this.channel = channelOf(registry);
    this.publishes = publishes;
    this.#clock = clock;
    this.#advice = advice;
    this.#registry = registry;
    this.credentials = async ({ service }): Promise<Record<string, string>> => {
      const token = service.startsWith("muon.") ? await channel?.token() ?? given : undefined;
      return token === undefined ? {} : { authorization: `Bearer ${token}` };
    };
    this.credentials.refused = () => channel?.refused();
  }

  /** What was last learned about the broker of `muon.event`: its description, or why the edge cannot use it. */
  get knownBroker(): OsBroker | MuonError | undefined {
    return this.#broker?.found;
  }

  /** Whether the events of the edge go to the broker of `muon os`. */
  get sharesBroker(): boolean {
    return this.knownBroker !== undefined && !(this.knownBroker instanceof MuonError);
  }

  /** Returns the record of a service of the OS that runs at the URL of the registry; otherwise `undefined`. */
  async find(name: string): Promise<ServiceRecord[] | undefined> {
    if (this.channel === undefined || !/^muon\.[a-z]+$/.test(name)) return undefined;
    await this.#checkNamespace(name);
    using late = abortAfter(this.#clock, TIMEOUT);
    const headers = { "content-type": "application/json" };
    try {
      const init = { method: "POST", headers, body: "{}", redirect: "manual", signal: late.signal } as const;
      const response = await this.channel.send(`/${name}.Debug/Health`, init);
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

  /** Of the services of `muon os`, only the registry receives the caller's namespace. It refuses any but its own. */
  async #checkNamespace(name: string): Promise<void> {
    if (this.#isInNamespace) return;
    await this.#registry!.getService(name).then(() => this.#isInNamespace = true, (error) => {
      // An account may use a store without a rule for the registry.
      if (Object(error).status !== "permission_denied") throw error;
      this.#isInNamespace = true;
    });
  }

  /** Calls a service of the OS with the login. */
  async call<T>(
    caller: Caller,
    [service, endpoint]: readonly [string, string],
    input?: unknown,
    options?: CallOptions,
  ): Promise<T> {
    const how = { ...options, credentials: this.credentials, contentType: "application/cbor" };
    return await caller.call<T>(service, endpoint, input, how);
  }

  /**
   * Returns the broker of `muon.event`, or why the edge cannot use it: it does not run, is too old, or refuses the login.
   *
   * @throws {MuonError} If that is not known, because it does not respond.
   */
  async broker(caller: Caller, registry: Registry): Promise<OsBroker | MuonError> {
    const known = this.#broker;
    if (known !== undefined && this.#clock.now() < known.until) return known.found;
    const ask = async (): Promise<OsBroker | MuonError> => {
      if ((await registry.getService(EVENT_SERVICE)).length === 0) {
        return unusable(`is not registered: run muon os${this.#advice}`);
      }
      return await this.call<OsBroker>(caller, [EVENT_SERVICE, "Event.Abilities"], undefined, {
        timeout: TIMEOUT,
      });
    };
    const found = await ask().catch((thrown) => {
      const { status, detail } = MuonError.from(thrown);
      if (status === "not_found" || status === "unimplemented") {
        return unusable("is too old: upgrade muon os");
      }
      if (status === "permission_denied" || status === "unauthenticated") {
        return unusable(`refuses the edge: ${detail}`);
      }
      if (known === undefined || known.found instanceof MuonError) throw thrown;
      return known.found;
    });
    this.#broker = {
      found,
      until: this.#clock.now() + (found instanceof MuonError ? KNOWN.missing : KNOWN.found),
    };
    return found;
  }
}

function unusable(why: string): MuonError {
  return new MuonError("failed_precondition", `The edge publishes through ${EVENT_SERVICE}, which ${why}`, {
    id: "muon.broker",
    notProcessed: true,
  });
}
