/**
 * The `denokv` registry: records in Deno KV, for processes that share a file or a remote KV.
 *
 * @module
 */

import type { ModuleLoading, Platform } from "../../base/system/platform.ts";
import { concat } from "../../base/util/bytes.ts";
import { SILENT } from "../../base/log/log.ts";
import type { DenoKvEntry, DenoKvKey } from "../../base/system/kv_store.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { createPolledRegistry } from "../internal/polled.ts";
import type { Registry } from "../registry.ts";
import { groupOfName } from "../stored/format.ts";
import type { RecordStore, StoredValue } from "../stored/record_store.ts";
import { StoredRecords } from "../stored/stored.ts";
import type { KvAccess } from "./access.ts";
import { accessOf, type DenoKvRegistryOptions, storedValue } from "./store.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { nameIn } from "../../base/system/namespace.ts";

/** What the registry's keys begin with. */
export const PREFIX = ["muon", "registry"] as const;
/** Endpoints are split into values of this size, in bytes, as Deno KV takes no more than 64 KiB. */
const PART = 60_000;

/**
 * Time after a record's expiry when the store deletes it, in ms. The store uses its own wall clock: with a day, a clock
 * that is set forward by less deletes no live node.
 */
export const FORGET_AFTER = 86_400_000;

export type { DenoKvRegistryOptions };

/**
 * Creates a registry in Deno KV. Processes on Deno, Bun and Node can share it. Renewals are stored beside the records, so
 * that a watch reads records only when one has changed; it polls for that every `poll` ms. Operations on a database that
 * another process has locked are retried with jitter.
 *
 * Disposing the registry ends its watches. Registered nodes expire: deregister them first.
 *
 * @throws {RangeError} If `poll` or `timeout` is not above 0 and finite.
 * @throws {TypeError} If no address is given where the runtime has no files.
 *
 * @example
 * ```ts
 * await using registry = createDenoKvRegistry({ system, kv: await Deno.openKv("/var/lib/app/registry.db") });
 * await registry.register(record, { ttl: 60_000 });
 * for await (const event of registry.watch({ service: "greeter" })) console.log(event.type);
 * ```
 */
export function createDenoKvRegistry(options: DenoKvRegistryOptions): Registry {
  checkOptionNames(options, {
    names: ["system", "kv", "address", "namespace", "poll", "timeout", "log"],
    of: "createDenoKvRegistry",
    takesMore: true,
  });
  const { system: { clock, platform }, namespace, poll, log = SILENT } = options;
  const store = new DenoKvRecordStore(options);
  return createPolledRegistry(new StoredRecords({ store, clock, platform, log }), {
    namespace,
    clock,
    poll,
    log,
  });
}

/** Keeps records in Deno KV. */
class DenoKvRecordStore implements RecordStore {
  readonly name = "denokv";
  readonly address: string;
  readonly #access: KvAccess;
  readonly #prefix: readonly string[];

  constructor(options: DenoKvRegistryOptions) {
    ({ address: this.address, access: this.#access } = accessOf(options, this.name));
    this.#prefix = [nameIn(options.namespace, PREFIX[0]), PREFIX[1]];
  }

  /** The stamp of one entry that is written after each change of a record. */
  async revision(): Promise<string | undefined> {
    const { value, versionstamp } = await this.#get([...this.#prefix, "revision"]);
    return versionstamp ?? (value === null ? "none" : undefined);
  }

  async list(group: string | undefined): Promise<readonly StoredValue[]> {
    const entries = await this.#list([...this.#prefix, "records", ...(group === undefined ? [] : [group])]);
    return entries.flatMap((entry): StoredValue | readonly [] => {
      const name = nameOf(entry.key);
      return name === undefined ? [] : storedValue(name, entry);
    });
  }

  async renewals(names: readonly string[]): Promise<ReadonlyMap<string, Uint8Array>> {
    const groups = new Set(names.map(groupOfName));
    const entries = names.length <= 4
      ? await Promise.all(names.map((name) => this.#get(this.#keyOf("renewals", name))))
      : await this.#list([...this.#prefix, "renewals", ...(groups.size === 1 ? groups : [])]);
    const found = new Map<string, Uint8Array>();
    for (const { key, value } of entries) {
      const name = nameOf(key);
      if (name !== undefined && value instanceof Uint8Array) found.set(name, value);
    }
    return found;
  }

  async read(kind: "record" | "endpoints", name: string): Promise<Uint8Array | undefined> {
    if (kind === "record") {
      const { value } = await this.#get(this.#keyOf("records", name));
      return value instanceof Uint8Array ? value : undefined;
    }
    const parts = (await this.#list([...this.#prefix, "endpoints", name])).flatMap((
      { value },
    ): Uint8Array | readonly [] => value instanceof Uint8Array ? value : []);
    return parts.length === 0 ? undefined : concat(parts);
  }

  async write(
    kind: "record" | "endpoints" | "renewal",
    { name, bytes, ttl }: { readonly name: string; readonly bytes: Uint8Array; readonly ttl: number },
  ): Promise<void> {
    const expireIn = Math.ceil(ttl) + FORGET_AFTER;
    if (kind === "renewal") return await this.#set(this.#keyOf("renewals", name), bytes, expireIn);
    if (kind === "record") {
      await this.#set(this.#keyOf("records", name), bytes, expireIn);
      return await this.#set([...this.#prefix, "revision"], new Uint8Array(0));
    }
    for (let part = 0; part * PART < bytes.length; part++) {
      const slice = bytes.slice(part * PART, (part + 1) * PART);
      // Shared with others, whose records may live longer than this one's.
      await this.#set([...this.#prefix, "endpoints", name, part], slice, 30 * expireIn);
    }
  }

  async remove(name: string): Promise<void> {
    await this.#access.run("be written to", (kv) => kv.delete(this.#keyOf("records", name)));
    await this.#set([...this.#prefix, "revision"], new Uint8Array(0));
    await this.#access.run("be written to", (kv) => kv.delete(this.#keyOf("renewals", name)));
  }

  locate(name: string): string {
    return this.#keyOf("records", name).join("/");
  }

  close(): Promise<void> {
    return this.#access.close();
  }

  #get(key: DenoKvKey): Promise<DenoKvEntry> {
    return this.#access.run("be read", (kv) => kv.get(key));
  }

  #list(prefix: DenoKvKey): Promise<DenoKvEntry[]> {
    return this.#access.run("be read", async (kv) => {
      const found: DenoKvEntry[] = [];
      for await (const entry of kv.list({ prefix })) found.push(entry);
      return found;
    });
  }

  async #set(key: DenoKvKey, bytes: Uint8Array, expireIn?: number): Promise<void> {
    await this.#access.run(
      "be written to",
      (kv) => kv.set(key, bytes, expireIn === undefined ? {} : { expireIn }),
    );
  }

  /** `["muon", "registry", "records", "greeter", "1.0.0~<hash>"]`, so that one service can be listed alone. */
  #keyOf(table: "records" | "renewals", name: string): readonly string[] {
    const group = groupOfName(name);
    return [...this.#prefix, table, group, name.slice(group.length + 1)];
  }
}

/** The name of the record with this key; `undefined`: the key is not one of the registry's. */
function nameOf(key: DenoKvKey): string | undefined {
  const [group, rest] = key.slice(PREFIX.length + 1);
  return key.length === PREFIX.length + 3 && typeof group === "string" && typeof rest === "string"
    ? `${group}@${rest}`
    : undefined;
}

/** `--registry denokv`; the address is a file, or the URL of a remote KV. */
export default definePlugin({
  kind: "registry",
  name: "denokv",
  namespaces: true,
  create({ address, namespace, system, log, service }) {
    const { openDenoKv, loadDenoKv } = system.platform as Platform & ModuleLoading;
    if (openDenoKv === undefined) throw new Error("this runtime has no Deno KV");
    const create = (): Registry =>
      createDenoKvRegistry({
        system,
        log,
        namespace,
        kv: openDenoKv,
        ...(address === undefined ? {} : { address }),
      });
    // A service cannot register without the package. A process that only calls may never ask its registry.
    return loadDenoKv?.().then(create, (error) => service === undefined ? create() : Promise.reject(error)) ??
      create();
  },
}) as Plugin<"registry", Record<never, never>>;
