/**
 * The `zookeeper` registry: an ephemeral node for each node of a service, at Go Micro's paths and with its JSON.
 *
 * @module
 */

import { type Address, type AddressForm, parseAddress } from "../../../runtime/engine_support/address.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import {
  type Ensemble,
  openEnsemble,
  type ZooKeeperConnection,
  ZooKeeperSession,
} from "../client/zookeeper.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import type { ServiceRecord } from "../../../runtime/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  type RecordWriter,
} from "../../../runtime/registry/followed.ts";
import { FOREIGN_OPTIONS } from "../../../runtime/registry/foreign.ts";
import { parseStored } from "../../../runtime/registry/registration.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { Skipped } from "../../../runtime/registry/skipped.ts";
import { Ephemerals } from "./ephemerals.ts";
import { parseCurator, pathOfService } from "./format.ts";

/** Timeout of the session that reads, in ms. */
const READING = 10_000;

const FORM: AddressForm = {
  engine: "ZooKeeper",
  usage:
    "user:password@host:port,host:port/path, with a digest login or none; its client has neither TLS nor SASL",
  port: 2181,
  schemes: {},
  path: /^[\w-][\w.-]*(\/[\w-][\w.-]*)*$/,
  options: { ...FOREIGN_OPTIONS, curator: /^(\/[\w-][\w.-]*)+$/ },
};

/** Options of {@link createZooKeeperRegistry}. */
export interface ZooKeeperRegistryOptions {
  /**
   * `user:password@host:port,host:port/path`. All of muon's paths are below the path. The options after `?` are `curator`,
   * `protocol` and `secure`.
   *
   * @default {"127.0.0.1:2181"}
   */
  readonly address?: string | undefined;
  /** Its records are below `/muon/NAMESPACE/registry`. @default {none} */
  readonly namespace?: string | undefined;
  /** Time. */
  readonly clock: Clock;
  /** Logs invalid records, and when ZooKeeper cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in ZooKeeper. A node lives as long as the session of its process.
 *
 * @throws {TypeError} If the address is invalid, or asks for TLS or SASL.
 * @throws {PackageError} If `node-zookeeper-client` is not installed.
 *
 * @example
 * ```ts
 * const registry = await createZooKeeperRegistry({ address: "10.0.0.2,10.0.0.3,10.0.0.4", clock });
 * ```
 */
export async function createZooKeeperRegistry(options: ZooKeeperRegistryOptions): Promise<Registry> {
  warnOfNames(options, {
    names: ["address", "namespace", "clock", "log"],
    of: "createZooKeeperRegistry",
    takesMore: true,
  });
  const { address = "127.0.0.1", namespace, clock, log } = options;
  const ensemble = await openEnsemble(parseAddress(address, FORM), clock);
  // All watches share one connection.
  return createFollowedRegistry(new ZooKeeperBackend(ensemble, options), {
    namespace,
    clock,
    log,
    maxFollowed: Infinity,
  });
}

/** A path with services below it, and how their nodes are read. */
interface Tree {
  readonly root: string;
  readonly parse: (json: string) => readonly ServiceRecord[];
}

/** What was read with a watch that has not fired since, by path: the names below it, or its records. */
interface Watched {
  readonly names: Map<string, Promise<readonly string[]>>;
  readonly records: Map<string, Promise<readonly ServiceRecord[]>>;
}

class ZooKeeperBackend implements FollowedBackend {
  readonly name = "zookeeper";
  readonly address: string;
  readonly writer: RecordWriter;
  readonly #ephemerals: Ephemerals;
  readonly #session: ZooKeeperSession;
  readonly #trees: readonly Tree[];
  readonly #clock: Clock;
  readonly #skipped: Skipped;

  constructor(ensemble: Ensemble, { namespace, clock, log = SILENT }: ZooKeeperRegistryOptions) {
    const { address } = ensemble;
    const root = baseOf(address) +
      (namespace === undefined ? "/micro-registry" : `/muon/${namespace}/registry`);
    const curator = address.options.get("curator");
    this.address = address.text + baseOf(address);
    this.#session = new ZooKeeperSession(ensemble, READING);
    this.writer = this.#ephemerals = new Ephemerals({
      ensemble,
      root,
      connection: () => this.#session.connection(),
      log,
    });
    this.#trees = [
      { root, parse: (json) => [parseStored(json)] },
      ...curator === undefined
        ? []
        : [{ root: baseOf(address) + curator, parse: (json: string) => parseCurator(json, address.options) }],
    ];
    this.#clock = clock;
    this.#skipped = new Skipped(this.name, log);
  }

  async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    return await this.#walk(await this.#session.connection(), service);
  }

  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    const connection = await this.#session.connection();
    // Many callers take only the first event. A watch cannot be taken back, so none is set for them.
    report(await this.#walk(connection, service));
    await sleep(this.#clock, 0, { signal, background: true });
    const watched: Watched = { names: new Map(), records: new Map() };
    let changed = Promise.withResolvers<void>();
    const listener = (path: string) => {
      if (watched.names.delete(path) || watched.records.delete(path)) changed.resolve();
    };
    connection.listeners.add(listener);
    const ending = AbortSignal.any([signal, connection.lost]);
    try {
      for (;;) {
        report(await this.#walk(connection, service, watched));
        await untilAborted(changed.promise, ending);
        changed = Promise.withResolvers();
      }
    } finally {
      connection.listeners.delete(listener);
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#ephemerals.close(), this.#session.close()]);
  }

  /** Reads the records of a service, or of all. With `watched`, it sets watches, and reads only what has changed. */
  async #walk(
    connection: ZooKeeperConnection,
    service: string | undefined,
    watched?: Watched,
  ): Promise<readonly ServiceRecord[]> {
    const watch = watched !== undefined;
    const below = async (path: string) =>
      (await remembered(watched?.names, path, () => connection.children(path, watch))).map((name) =>
        `${path}/${name}`
      );
    const recordsAt = async (path: string, { parse }: Tree) => {
      const znode = await connection.get(path, watch).catch((error): undefined => {
        // A node that this account may not read hides no other.
        if (failureOf(error) !== "denied") throw error;
        this.#skipped.note(path, error);
      });
      // A path that is gone has no watch.
      if (znode === undefined) watched?.records.delete(path);
      try {
        return znode === undefined ? [] : parse(znode.text);
      } catch (error) {
        return this.#skipped.note(path, error);
      }
    };
    return await flatMap(this.#trees, async (tree) => {
      const services = service === undefined ? await below(tree.root) : [pathOfService(tree.root, service)];
      return await flatMap(services, async (place) => {
        try {
          const nodes = await below(place);
          return await flatMap(
            nodes,
            (path) => remembered(watched?.records, path, () => recordsAt(path, tree)),
          );
        } catch (error) {
          // A service that this account may not read hides no other.
          if (service !== undefined || failureOf(error) !== "denied") throw error;
          return this.#skipped.note(place, error);
        }
      });
    });
  }
}

function baseOf({ path }: Address): string {
  return path === "" ? "" : `/${path}`;
}

function remembered<T>(known: Map<string, T> | undefined, key: string, read: () => T): T {
  const value = known?.get(key) ?? read();
  known?.set(key, value);
  return value;
}

async function flatMap<T, U>(all: readonly T[], read: (one: T) => Promise<readonly U[]>): Promise<U[]> {
  return (await Promise.all(all.map(read))).flat();
}

/** The plugin for `--registry zookeeper`. The address may be a list of servers. */
export default definePlugin({
  kind: "registry",
  name: "zookeeper",
  namespaces: true,
  create: ({ address, namespace, system: { clock }, log }) =>
    createZooKeeperRegistry({ address, namespace, clock, log }),
}) as Plugin<"registry", Record<never, never>>;
