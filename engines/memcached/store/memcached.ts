/**
 * The store `memcached`: a cache on one or more servers, each with its share of the keys.
 *
 * @module
 */

import { cannot, refused } from "../../../os/store/abilities.ts";
import {
  isUnavailable,
  type Kv,
  type KvAbilities,
  type KvEntry,
  type KvOptions,
  type KvStep,
  throwIfAborted,
} from "../../../os/store/kv.ts";
import {
  type AddressForm,
  BOOLEAN,
  hostAndPort,
  parseAddress,
} from "../../../runtime/engine_support/address.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { ownerOf } from "../../../runtime/selector/rendezvous.ts";
import { nameIn } from "../../../runtime/system/namespace.ts";
import { toHex, utf8 } from "../../../runtime/util/bytes.ts";
import { MemcachedLink } from "./link.ts";

const FORM: AddressForm = {
  engine: "memcached",
  usage: "memcached://user:password@host:port,host:port, with ?tls=true for TLS, or memcached:unix:///path",
  sockets: true,
  port: 11_211,
  schemes: {},
  options: { tls: BOOLEAN, max_value: /^[1-9]\d{0,8}$/ },
};
/** An item has 1 MiB by default, with its key and its header. */
const MAX_VALUE = 2 ** 20 - 1_024;
/** Maximum size of a key, in bytes. */
const MAX_KEY = 250;
/** The longest time to live, in seconds: 30 days. The server takes a higher number for a date. */
const MAX_SECONDS = 2_592_000;

class MemcachedKv implements Kv {
  readonly name = "memcached";
  readonly can: KvAbilities;
  readonly #links: ReadonlyMap<string, MemcachedLink>;
  readonly #servers: readonly string[];
  readonly #prefix: string;

  constructor(links: readonly MemcachedLink[], { prefix, maxValue }: { prefix: string; maxValue: number }) {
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
    this.#links = new Map(links.map((link) => [link.server, link]));
    this.#servers = [...this.#links.keys()];
    this.#prefix = prefix;
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const link = this.#linkOf(key);
    const item = this.#plain(key) ?? await this.#hashed(key);
    const { code, cas, value } = await link.send({ line: `mg ${item} v c` }, options);
    if (code === "EN") return undefined;
    if (value !== undefined) return { key, value, revision: cas };
    throw link.error("refused", `a value has more than ${this.can.maxValue} bytes: raise ?max_value`);
  }

  async commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    if (steps.length > 1) throw cannot(this.name, "steps");
    if (steps.length === 0) return 0;
    const { key, value, revision, ttl } = steps[0]!;
    const link = this.#linkOf(key);
    const item = this.#plain(key) ?? await this.#hashed(key);
    throwIfAborted(options);
    const expiry = ttl === undefined ? "" : ` T${secondsOf(ttl)}`;
    if (value) {
      const condition = revision === undefined ? "" : revision === 0 ? " ME" : ` C${revision}`;
      const line = `ms ${item} ${value.length} c${expiry}${condition}`;
      const { code, cas } = await link.send({ line, value, writes: true }, options);
      return code === "HD" ? cas : undefined;
    }
    if (value === null && revision !== 0) {
      const line = revision === undefined ? `md ${item}` : `md ${item} C${revision}`;
      const { code } = await link.send({ line, writes: true }, options);
      return code === "HD" || revision === undefined ? 0 : undefined;
    }
    if (revision !== undefined) {
      if ((await link.send({ line: `mg ${item} c` }, options)).cas !== revision) return undefined;
      if (revision === 0 || ttl === undefined) return revision;
      throwIfAborted(options);
    }
    // An extension takes no condition: an entry that was written since the check gets this ttl, and the step fails.
    const { cas } = await link.send({ line: `mg ${item} c${expiry}`, writes: true }, options);
    return revision === undefined || cas === revision ? cas : undefined;
  }

  list(): AsyncIterable<never> {
    return refused(this.name, "list");
  }

  watch(): AsyncIterable<never> {
    return refused(this.name, "watch");
  }

  /** One server is enough: the process can serve the calls that do not need the others. */
  async ready(): Promise<void> {
    await Promise.any(this.ping()).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
  }

  /** Asks each server whether it responds. */
  ping(): Promise<unknown>[] {
    return [...this.#links.values()].map((link) => link.send({ line: "mn" }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    for (const link of this.#links.values()) link[Symbol.dispose]();
    return Promise.resolve();
  }

  /** The keys of a dead server are not moved: when it came back, it would bring their old values. */
  #linkOf(key: string): MemcachedLink {
    return this.#links.get(ownerOf(key, this.#servers)!)!;
  }

  /** Returns the key on the server, or `undefined` if the protocol does not allow it. */
  #plain(key: string): string | undefined {
    const item = `${this.#prefix}/${key}`;
    const fits = !/[\0- \x7f]/.test(key) && (3 * item.length <= MAX_KEY || utf8(item).length <= MAX_KEY);
    return fits ? item : undefined;
  }

  async #hashed(key: string): Promise<string> {
    // deno-lint-ignore muon/globals -- a hash takes no chance
    const hash = await crypto.subtle.digest("SHA-256", new Uint8Array(utf8(key)));
    return `${this.#prefix}#${toHex(new Uint8Array(hash))}`;
  }
}

/** The server's clock ticks once a second, so without one more, an entry could expire at once. */
function secondsOf(ttl: number): number {
  return Math.min(MAX_SECONDS, Math.ceil(ttl / 1_000) + 1);
}

export default definePlugin({
  kind: "kv",
  name: "memcached",
  namespaces: true,
  async create({ address = "127.0.0.1", namespace, system, tls, log }): Promise<Kv> {
    const { servers, user, password, options } = parseAddress(address, FORM);
    if (system.platform.dialSocket === undefined) {
      throw new TypeError(`${system.platform.runtime} has no sockets: choose another store with --kv`);
    }
    if (/\s/.test(user) || (user === "") !== (password === "")) {
      throw new TypeError("A login at memcached needs a user without spaces, and a password");
    }
    const prefix = nameIn(namespace, "muon");
    const maxValue = Number(options.get("max_value") ?? MAX_VALUE);
    const shared = {
      system,
      maxValue,
      tls: options.get("tls") === "true" ? tls ?? {} : undefined,
      login: user === "" ? undefined : `${user} ${password}`,
      probe: `${prefix}!probe`,
    };
    const links = [...new Set(servers.map(hostAndPort))].map((server) =>
      new MemcachedLink({ ...shared, server })
    );
    const kv = new MemcachedKv(links, { prefix, maxValue });
    const errors = (await Promise.allSettled(kv.ping())).flatMap((result): unknown[] =>
      result.status === "rejected" ? [result.reason] : []
    );
    const fatal = errors.find((error) => !isUnavailable(error));
    if (fatal === undefined) {
      for (const error of errors) log.warn("the keys of a memcached server are unavailable", { error });
      return kv;
    }
    await kv[Symbol.asyncDispose]();
    throw fatal;
  },
});
