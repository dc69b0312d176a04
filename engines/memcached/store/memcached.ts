/**
 * The `memcached` store: a cache whose keys are distributed over one or more servers.
 *
 * @module
 */

import { missingAbilityError, unsupportedIterable } from "../../../os/store/abilities.ts";
import {
  isUnavailable,
  type Kv,
  type KvAbilities,
  type KvEntry,
  type KvOptions,
  type KvStep,
  markExpiring,
  throwIfAborted,
} from "../../../os/store/kv.ts";
import {
  type AddressFormat,
  BOOLEAN_VALUE,
  hostAndPort,
  parseAddress,
} from "../../../runtime/base/system/server_address.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { ownerOf } from "../../../runtime/selector/strategies/rendezvous.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";
import { toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { MemcachedClient } from "./client.ts";

const ADDRESS_FORMAT: AddressFormat = {
  engine: "memcached",
  usage: "memcached://user:password@host:port,host:port, with ?tls=true for TLS, or memcached:unix:///path",
  sockets: true,
  port: 11_211,
  schemes: {},
  options: { tls: BOOLEAN_VALUE, max_value: /^[1-9]\d{0,8}$/ },
};
/**
 * The default maximum size of a value, in bytes. By default, memcached allows 1 MiB for an item, including its key and
 * its header.
 */
const DEFAULT_MAX_VALUE_BYTES = 2 ** 20 - 1_024;
/** Maximum size of a key, in bytes. */
const MAX_KEY_BYTES = 250;
/** The maximum time to live, in seconds: 30 days. The server interprets a higher number as a Unix timestamp. */
const MAX_TTL_SECONDS = 2_592_000;

class MemcachedKv implements Kv {
  readonly name = "memcached";
  readonly can: KvAbilities;
  readonly #clientsByServer: ReadonlyMap<string, MemcachedClient>;
  readonly #servers: readonly string[];
  readonly #prefix: string;

  constructor(
    clients: readonly MemcachedClient[],
    { prefix, maxValue }: { prefix: string; maxValue: number },
  ) {
    this.can = {
      steps: 1,
      durable: false,
      minTtl: 1_000,
      maxValue,
      list: false,
      watch: false,
      evicts: true,
      revisions: "key",
    };
    this.#clientsByServer = new Map(clients.map((client) => [client.server, client]));
    this.#servers = [...this.#clientsByServer.keys()];
    this.#prefix = prefix;
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const client = this.#clientOf(key);
    const serverKey = this.#plainKeyOf(key) ?? await this.#hashedKeyOf(key);
    const pendingValue = client.send({ line: `mg ${serverKey} v c` }, options);
    const [{ code, cas, value }, lifetime] = options?.withExpiry
      ? await Promise.all([pendingValue, client.send({ line: `mg ${serverKey} t` }, options)])
      : [await pendingValue];
    if (code === "EN") return undefined;
    if (value !== undefined) return markExpiring({ key, value, revision: cas }, lifetime?.expires);
    throw client.error("refused", `a value has more than ${this.can.maxValue} bytes: raise ?max_value`);
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (steps.length > 1) throw missingAbilityError(this.name, "steps");
    if (steps.length === 0) return 0;
    const { key, value, revision, ttl } = steps[0]!;
    const client = this.#clientOf(key);
    const serverKey = this.#plainKeyOf(key) ?? await this.#hashedKeyOf(key);
    throwIfAborted(options);
    const expiryFlag = ttl === undefined ? "" : ` T${ttlSecondsOf(ttl)}`;
    if (value) {
      const conditionFlag = revision === undefined ? "" : revision === 0 ? " ME" : ` C${revision}`;
      const commandLine = `ms ${serverKey} ${value.length} c${expiryFlag}${conditionFlag}`;
      const { code, cas } = await client.send({ line: commandLine, value, writes: true }, options);
      return code === "HD" ? cas : undefined;
    }
    if (value === null && revision !== 0) {
      const commandLine = revision === undefined ? `md ${serverKey}` : `md ${serverKey} C${revision}`;
      const { code } = await client.send({ line: commandLine, writes: true }, options);
      return code === "HD" || revision === undefined ? 0 : undefined;
    }
    if (revision !== undefined) {
      if ((await client.send({ line: `mg ${serverKey} c` }, options)).cas !== revision) return undefined;
      if (revision === 0 || ttl === undefined) return revision;
      throwIfAborted(options);
    }
    // memcached cannot make a change of the TTL conditional. If the entry was written since the check above, it gets
    // this TTL anyway, and the step fails.
    const { cas } = await client.send({ line: `mg ${serverKey} c${expiryFlag}`, writes: true }, options);
    return revision === undefined || cas === revision ? cas : undefined;
  }

  list(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "list");
  }

  watch(): AsyncIterable<never> {
    return unsupportedIterable(this.name, "watch");
  }

  /**
   * Resolves as soon as one server responds. That is enough, because the process can then serve the calls that do not
   * need the other servers.
   */
  async ready(): Promise<void> {
    await Promise.any(this.ping()).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
  }

  /** Pings each server, and returns a promise for each. */
  ping(): Promise<unknown>[] {
    return [...this.#clientsByServer.values()].map((client) => client.send({ line: "mn" }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clientsByServer.values()) client[Symbol.dispose]();
    return Promise.resolve();
  }

  /**
   * Returns the client of the server that owns a key. Keys do not move away from a dead server, because it would serve
   * their old values when it came back.
   */
  #clientOf(key: string): MemcachedClient {
    return this.#clientsByServer.get(ownerOf(key, this.#servers)!)!;
  }

  /**
   * Returns the readable key to use on the server, or `undefined` if the key is too long or has characters that the
   * protocol forbids.
   */
  #plainKeyOf(key: string): string | undefined {
    const serverKey = `${this.#prefix}/${key}`;
    const isValid = !/[\0- \x7f]/.test(key) &&
      (3 * serverKey.length <= MAX_KEY_BYTES || utf8(serverKey).length <= MAX_KEY_BYTES);
    return isValid ? serverKey : undefined;
  }

  async #hashedKeyOf(key: string): Promise<string> {
    // deno-lint-ignore muon/globals -- a hash takes no chance
    const hash = await crypto.subtle.digest("SHA-256", new Uint8Array(utf8(key)));
    return `${this.#prefix}#${toHex(new Uint8Array(hash))}`;
  }
}

/**
 * Converts a TTL from ms to seconds, and adds one second. The server's clock ticks once a second, so an entry could
 * otherwise expire at once.
 */
function ttlSecondsOf(ttl: number): number {
  return Math.min(MAX_TTL_SECONDS, Math.ceil(ttl / 1_000) + 1);
}

export default definePlugin({
  kind: "kv",
  name: "memcached",
  namespaces: true,
  async create({ address = "127.0.0.1", namespace, system, tls, log }): Promise<Kv> {
    const { servers, user, password, options } = parseAddress(address, ADDRESS_FORMAT);
    if (system.platform.dialSocket === undefined) {
      throw new TypeError(`${system.platform.runtime} has no sockets: choose another store with --kv`);
    }
    if (/\s/.test(user) || (user === "") !== (password === "")) {
      throw new TypeError("A login at memcached needs a user without spaces, and a password");
    }
    const prefix = nameIn(namespace, "muon");
    const maxValueBytes = Number(options.get("max_value") ?? DEFAULT_MAX_VALUE_BYTES);
    const sharedOptions = {
      system,
      maxValue: maxValueBytes,
      tls: options.get("tls") === "true" ? tls ?? {} : undefined,
      login: user === "" ? undefined : `${user} ${password}`,
      probe: `${prefix}!probe`,
    };
    const clients = [...new Set(servers.map(hostAndPort))].map((server) =>
      new MemcachedClient({ ...sharedOptions, server })
    );
    const kv = new MemcachedKv(clients, { prefix, maxValue: maxValueBytes });
    const pingErrors = (await Promise.allSettled(kv.ping())).flatMap((result): unknown[] =>
      result.status === "rejected" ? [result.reason] : []
    );
    const fatalError = pingErrors.find((error) => !isUnavailable(error));
    if (fatalError === undefined) {
      for (const error of pingErrors) log.warn("the keys of a memcached server are unavailable", { error });
      return kv;
    }
    await kv[Symbol.asyncDispose]();
    throw fatalError;
  },
});
