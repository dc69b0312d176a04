/**
 * Registry: which nodes serve a service, and where they listen.
 *
 * @module
 */

import type { ServiceRecord } from "../base/model/record/record.ts";

/** A change of the registered nodes, or (`sync`) all of them. */
export type RegistryEvent =
  | { readonly type: "sync"; readonly services: readonly ServiceRecord[] }
  | { readonly type: "create" | "update" | "delete"; readonly service: ServiceRecord };

/** Options of {@link Registry.register}. */
export interface RegisterOptions {
  /** How long the record lives unless it is renewed, in ms. */
  readonly ttl: number;
  /** Whether the nodes run in another process, so that the end of this one should not remove them. @default {false} */
  readonly detached?: boolean;
}

/** Records that a registry does not return, because they were not renewed in time. */
export interface ExpiredRecords {
  /** How many there are. */
  readonly count: number;
  /** Age of the latest one, in ms by this machine's clock. */
  readonly age: number;
}

/** Options of {@link Registry.watch}. */
export interface WatchOptions {
  /** Name of the one service to watch. @default {all} */
  readonly service?: string | undefined;
  /** Ends the watch. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Stores records under the key (service, version, node id).
 *
 * An event names one service in one version: `create` and `update` carry it with the nodes that are new or changed,
 * `delete` with the nodes that are gone.
 */
export interface Registry extends AsyncDisposable {
  /** Name of the implementation, as `--registry` takes it. */
  readonly name: string;
  /** The namespace that it keeps to. muon sets it on what a plugin creates. @default {none} */
  readonly namespace?: string | undefined;
  /** Its directory or URL, for messages. @default {none} */
  readonly address?: string | undefined;
  /**
   * Texts that tell it from other registries of its kind, and are no secrets: the current one, and then others that
   * are still accepted. A node refuses a call that was meant for a crashed node with another one. @default {`address`}
   */
  readonly identities?: readonly string[] | undefined;
  /**
   * Whether something else lists the nodes, as in DNS. `register` and `deregister` then reject with `unimplemented`. A
   * service starts without registering, and the `http` broker is refused. @default {false}
   */
  readonly readOnly?: boolean | undefined;
  /** Whether calls are shared out by the `weight` in the metadata of its nodes. @default {false} */
  readonly weighted?: boolean | undefined;
  /**
   * How long its server or directory has been unreachable, in ms; 0: it is reachable. Only a registry whose watches
   * continue meanwhile needs this.
   */
  readonly away?: number;
  /** @internal Whether its lookups have their answer, and only wait for a missing service to appear. @default {false} */
  readonly waitsForMissing?: boolean;
  /** @internal The connection of the `muon` registry to `muon os`. @default {it is another registry} */
  readonly osChannel?: Channel;
  /**
   * The expired records of a service at the last read, for messages; `undefined`: none. A registry that cannot see
   * expired records leaves this out.
   */
  expired?(service: string): ExpiredRecords | undefined;
  /**
   * Names a record of a service that the last read skipped for its newer format, and says what to do; `undefined`: there
   * is none. Without a service, of any. For messages.
   */
  unreadable?(service?: string): string | undefined;
  /** Says in a sentence why the last read found no node of a service; `undefined`: it cannot tell. For messages. */
  whyMissing?(service: string): string | undefined;
  /**
   * Adds the record's nodes, or replaces them, for `ttl` milliseconds. A record that has not changed makes no event.
   */
  register(service: ServiceRecord, options: RegisterOptions): Promise<void>;
  /**
   * Keeps the nodes of a registered record alive for another `ttl` milliseconds. It makes no event, and should cost
   * nothing in the processes that watch.
   *
   * @returns `false` if the registry does not have the nodes any more, or has others under their ids: the caller then
   * registers them again.
   * @default {callers register again instead}
   */
  renew?(service: ServiceRecord, options: { readonly ttl: number }): Promise<boolean>;
  /**
   * Removes the record's nodes, if they are there. A node that another process has meanwhile registered at another
   * address stays.
   */
  deregister(service: ServiceRecord): Promise<void>;
  /** Returns the records of a service with its live nodes, one for each version; none if it has no nodes. */
  getService(name: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<ServiceRecord[]>;
  /** Lists the services that have live nodes, one entry for each version. */
  listServices(
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<{ readonly name: string; readonly version: string }[]>;
  /** Returns its own metrics for `/metrics`, in Prometheus' text format. @default {it has none} */
  metrics?(): string;
  /** Watches for changes. The first event is `sync`, and so is the first after every reconnect. */
  watch(options?: WatchOptions): AsyncIterable<RegistryEvent>;
}

/**
 * @internal Sends requests to the servers of a `muon` registry, and provides the login token for them. A service on the
 * edge may have no other way to reach `muon os`.
 */
export interface Channel {
  /** Sends a request to the first server that accepts a connection. */
  send(path: string, init: RequestInit): Promise<Response>;
  /** Returns the login token; `undefined` if there is no login. */
  token(): Promise<string | undefined>;
  /** Reports that the token was refused. */
  refused(): void;
}

/**
 * Keeps a registered record alive: renews it, or registers it again if the registry has lost it or cannot renew.
 *
 * @example
 * ```ts
 * await registry.register(record, { ttl: 60_000 });
 * await renewOrRegister(registry, record, { ttl: 60_000 }); // 20 seconds later
 * ```
 */
export async function renewOrRegister(
  registry: Pick<Registry, "register" | "renew">,
  service: ServiceRecord,
  options: { readonly ttl: number },
): Promise<void> {
  if (await registry.renew?.(service, options) !== true) await registry.register(service, options);
}
