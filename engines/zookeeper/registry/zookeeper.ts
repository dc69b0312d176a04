/**
 * The `zookeeper` registry. Each node of a service is an ephemeral ZooKeeper node, with the same path and JSON as in Go
 * Micro.
 *
 * @module
 */

import {
  type Address,
  type AddressFormat,
  parseAddress,
} from "../../../runtime/base/system/server_address.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import {
  type Ensemble,
  openEnsemble,
  type ZooKeeperConnection,
  ZooKeeperSession,
} from "../client/zookeeper.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { definePlugin, type Plugin } from "../../../runtime/plugin/plugin.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import {
  createFollowedRegistry,
  type FollowedBackend,
  type Follower,
  FOREIGN_OPTIONS,
  parseStored,
  type RecordWriter,
  SkippedRecordLog,
} from "../../../runtime/registry/driver.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { EphemeralNodeWriter } from "./ephemerals.ts";
import { parseCurator, pathOfService } from "./format.ts";

/** The timeout of the session that is used for reading, in ms. */
const READ_SESSION_TIMEOUT = 10_000;

const ADDRESS_FORMAT: AddressFormat = {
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
   * The address: `user:password@host:port,host:port/path`. All of muon's paths are below `/path`. The options after `?`
   * are `curator`, `protocol`, `secure` and `servername`.
   *
   * @default {"127.0.0.1:2181"}
   */
  readonly address?: string | undefined;
  /** The namespace. Its records are below `/muon/NAMESPACE/registry`. @default {none} */
  readonly namespace?: string | undefined;
  /** The clock for timeouts and heartbeats. */
  readonly clock: Clock;
  /** Receives a message when a record is invalid, or when ZooKeeper cannot be reached. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a registry in ZooKeeper. A node stays registered for as long as the ZooKeeper session of its process lasts.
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
  checkOptionNames(options, {
    names: ["address", "namespace", "clock", "log"],
    of: "createZooKeeperRegistry",
    takesMore: true,
  });
  const { address = "127.0.0.1", namespace, clock, log } = options;
  const ensemble = await openEnsemble(parseAddress(address, ADDRESS_FORMAT), clock);
  // Any number of services can be followed, because all watches share one connection.
  return createFollowedRegistry(new ZooKeeperBackend(ensemble, options), {
    namespace,
    clock,
    log,
    maxFollowed: Infinity,
  });
}

/** A root path with services below it, and the parser for their nodes. */
interface ServiceTree {
  readonly root: string;
  readonly parse: (json: string) => readonly ServiceRecord[];
}

/**
 * A cache, by path, of the children and the records that were read with a watch. An entry is valid until its watch
 * fires.
 */
interface WatchCache {
  readonly names: Map<string, Promise<readonly string[]>>;
  readonly records: Map<string, Promise<readonly ServiceRecord[]>>;
}

class ZooKeeperBackend implements FollowedBackend {
  readonly name = "zookeeper";
  readonly address: string;
  readonly writer: RecordWriter;
  readonly #ephemeralWriter: EphemeralNodeWriter;
  readonly #session: ZooKeeperSession;
  readonly #serviceTrees: readonly ServiceTree[];
  readonly #clock: Clock;
  readonly #skippedRecords: SkippedRecordLog;

  constructor(ensemble: Ensemble, { namespace, clock, log = SILENT }: ZooKeeperRegistryOptions) {
    const { address } = ensemble;
    const rootPath = basePathOf(address) +
      (namespace === undefined ? "/micro-registry" : `/muon/${namespace}/registry`);
    const curatorOption = address.options.get("curator");
    this.address = address.text + basePathOf(address);
    this.#session = new ZooKeeperSession(ensemble, READ_SESSION_TIMEOUT);
    this.writer = this.#ephemeralWriter = new EphemeralNodeWriter({
      ensemble,
      root: rootPath,
      connection: () => this.#session.connection(),
      log,
    });
    this.#serviceTrees = [
      { root: rootPath, parse: (json) => [parseStored(json)] },
      ...curatorOption === undefined ? [] : [{
        root: basePathOf(address) + curatorOption,
        parse: (json: string) => parseCurator(json, address.options),
      }],
    ];
    this.#clock = clock;
    this.#skippedRecords = new SkippedRecordLog(this.name, log);
  }

  async read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    return await this.#readRecords(await this.#session.connection(), service);
  }

  async follow(service: string | undefined, { signal, report }: Follower): Promise<void> {
    const connection = await this.#session.connection();
    // Read without watches first. Many callers take only the first event, and a ZooKeeper watch cannot be removed once
    // it is set.
    report(await this.#readRecords(connection, service));
    await sleep(this.#clock, 0, { signal, background: true });
    const watchCache: WatchCache = { names: new Map(), records: new Map() };
    let changeWaiter = Promise.withResolvers<void>();
    const onPathChanged = (path: string) => {
      if (watchCache.names.delete(path) || watchCache.records.delete(path)) changeWaiter.resolve();
    };
    connection.listeners.add(onPathChanged);
    const stopSignal = AbortSignal.any([signal, connection.lost]);
    try {
      for (;;) {
        report(await this.#readRecords(connection, service, watchCache));
        await untilAborted(changeWaiter.promise, stopSignal);
        changeWaiter = Promise.withResolvers();
      }
    } finally {
      connection.listeners.delete(onPathChanged);
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#ephemeralWriter.close(), this.#session.close()]);
  }

  /**
   * Reads the records of a service, or of all services. With `watchCache`, it sets watches, and reads only what has
   * changed.
   */
  async #readRecords(
    connection: ZooKeeperConnection,
    service: string | undefined,
    watchCache?: WatchCache,
  ): Promise<readonly ServiceRecord[]> {
    const shouldWatch = watchCache !== undefined;
    const childPathsOf = async (path: string) =>
      (await getOrRead(watchCache?.names, path, () => connection.children(path, shouldWatch))).map((name) =>
        `${path}/${name}`
      );
    const recordsAt = async (path: string, { parse }: ServiceTree) => {
      const znode = await connection.get(path, shouldWatch).catch((error): undefined => {
        // Skip a node that this account may not read, so that the other nodes are still found.
        if (failureOf(error) !== "denied") throw error;
        this.#skippedRecords.logOnce(path, error);
      });
      // Do not cache a missing path, because no watch was set on it.
      if (znode === undefined) watchCache?.records.delete(path);
      try {
        return znode === undefined ? [] : parse(znode.text);
      } catch (error) {
        return this.#skippedRecords.logOnce(path, error);
      }
    };
    return await flatMap(this.#serviceTrees, async (tree) => {
      const services = service === undefined
        ? await childPathsOf(tree.root)
        : [pathOfService(tree.root, service)];
      return await flatMap(services, async (servicePath) => {
        try {
          const nodes = await childPathsOf(servicePath);
          return await flatMap(
            nodes,
            (path) => getOrRead(watchCache?.records, path, () => recordsAt(path, tree)),
          );
        } catch (error) {
          // When listing all services, skip a service that this account may not read, so that the others are still
          // found.
          if (service !== undefined || failureOf(error) !== "denied") throw error;
          return this.#skippedRecords.logOnce(servicePath, error);
        }
      });
    });
  }
}

function basePathOf({ path }: Address): string {
  return path === "" ? "" : `/${path}`;
}

function getOrRead<T>(cache: Map<string, T> | undefined, key: string, read: () => T): T {
  const value = cache?.get(key) ?? read();
  cache?.set(key, value);
  return value;
}

async function flatMap<T, U>(items: readonly T[], read: (item: T) => Promise<readonly U[]>): Promise<U[]> {
  return (await Promise.all(items.map(read))).flat();
}

/** The plugin for `--registry zookeeper`. The address may be a list of servers. */
export default definePlugin({
  kind: "registry",
  name: "zookeeper",
  namespaces: true,
  create: ({ address, namespace, system: { clock }, log }) =>
    createZooKeeperRegistry({ address, namespace, clock, log }),
}) as Plugin<"registry", Record<never, never>>;
