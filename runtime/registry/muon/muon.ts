/**
 * The `muon` registry: a client for the registry of another process, which runs the service `muon.discovery`.
 *
 * The client polls instead of holding a stream open, so that it works behind any proxy and on the edge, and does not
 * keep the process alive. If nothing has changed, the response to a poll contains no records.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { createPolledRegistry, type PolledBackend } from "../internal/polled.ts";
import type { Registry } from "../registry.ts";
import { DiscoveryServers, type ServerOptions } from "./servers.ts";
import { DISCOVERY_SERVICE, MAX_SNAPSHOT_SERVICES, type Snapshot, type SnapshotRequest } from "./snapshot.ts";

/** Options of {@link createMuonRegistry}. */
export interface MuonRegistryOptions extends ServerOptions {
  /** Time between two reads while a service is watched, in ms. @default {1000} */
  readonly poll?: number | undefined;
}

/**
 * Creates a registry that calls the service `muon.discovery`. While no server responds, watches keep the known nodes.
 *
 * @throws {TypeError} If an address is invalid.
 *
 * @example
 * ```ts
 * const registry = createMuonRegistry({ address: "https://os.example.com", token, system: system() });
 * ```
 */
export function createMuonRegistry(options: MuonRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["poll", "address", "readers", "system", "namespace", "token", "login", "tls", "log"],
    of: "createMuonRegistry",
    takesMore: true,
  });
  const { system: { clock }, namespace, poll, log } = options;
  const servers = new DiscoveryServers(options);
  const registry = createPolledRegistry(new DiscoveryBackend(servers, options.address), {
    namespace,
    clock,
    poll,
    log,
  });
  return Object.assign(registry, { osChannel: servers });
}

class DiscoveryBackend implements PolledBackend {
  readonly name = "muon";
  readonly address: string;
  readonly endsLooks = true;
  anew = false;
  readonly #servers: DiscoveryServers;
  #lastSnapshot: Required<Omit<Snapshot, "away">> | undefined;

  constructor(servers: DiscoveryServers, address: string) {
    this.#servers = servers;
    this.address = address;
  }

  async look(names?: ReadonlySet<string>): Promise<readonly ServiceRecord[]> {
    const lastSnapshot = this.#lastSnapshot;
    const services = names === undefined || names.size > MAX_SNAPSHOT_SERVICES
      ? undefined
      : [...names].sort();
    const response = await this.#servers.call(
      "Snapshot",
      { services, tag: lastSnapshot?.tag } satisfies SnapshotRequest,
    );
    const { instance, tag, records = tag === lastSnapshot?.tag ? lastSnapshot?.records : undefined } =
      response;
    if (typeof instance !== "string" || typeof tag !== "string" || !Array.isArray(records)) {
      throw new MuonError("unavailable", `The server at ${this.address} is not ${DISCOVERY_SERVICE}`, {
        id: "muon.registry",
      });
    }
    this.anew = lastSnapshot !== undefined && lastSnapshot.instance !== instance;
    this.#lastSnapshot = { instance, tag, records };
    return records;
  }

  async put(service: ServiceRecord, ttl: number): Promise<void> {
    await this.#servers.call("Register", { service, ttl }).catch((cause) => {
      // Convert `invalid_argument` to a `RangeError`. A service then fails to start, because the registry cannot store
      // its record, whereas it would retry other errors.
      throw cause?.status === "invalid_argument" ? new RangeError(cause.detail, { cause }) : cause;
    });
  }

  async renew(service: ServiceRecord, ttl: number): Promise<boolean> {
    await this.#servers.call("Renew", { service, ttl });
    return true;
  }

  async remove(service: ServiceRecord): Promise<void> {
    await this.#servers.call("Deregister", { service });
  }

  close(): Promise<void> {
    return Promise.resolve(this.#servers.close());
  }
}

const FLAGS = {
  discovery_token: { type: "string", help: "Token for muon.discovery", env: "MUON_AUTH_TOKEN" },
  discovery_id: { type: "string", help: "Account that gets tokens for muon.discovery" },
  discovery_secret: { type: "string", help: "Secret of that account" },
  discovery_token_url: {
    type: "string",
    help: "Token endpoint of an OpenID provider, instead of muon.auth",
  },
  discovery_readers: { type: "string", help: "Addresses of read-only muon.discovery servers, for lookups" },
  discovery_poll: { type: "duration", help: "Time between two reads", default: 1_000 },
} as const;

/** The plugin for `--registry muon://host:port`. */
export default definePlugin({
  kind: "registry",
  name: "muon",
  namespaces: true,
  flags: FLAGS,
  create({ address = "", namespace, options, system, tls, log }) {
    const { discovery_id: id, discovery_secret: secret, discovery_token_url: url } = options;
    const login = id === undefined || secret === undefined ? undefined : { id, secret, url };
    if (login === undefined && (id ?? secret ?? url) !== undefined) {
      throw new TypeError("A login needs both --discovery_id and MUON_DISCOVERY_SECRET");
    }
    return createMuonRegistry({
      address,
      namespace,
      system,
      tls,
      log,
      login,
      readers: options.discovery_readers,
      token: options.discovery_token,
      poll: options.discovery_poll,
    });
  },
}) as Plugin<"registry", typeof FLAGS>;

// Re-exported because declaration files need this name for inferred types.
export type { ServerOptions } from "./servers.ts";
