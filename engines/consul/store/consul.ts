/**
 * The `consul` store, which uses the keys below `muon/` through Consul's HTTP API. Source:
 * {@link https://developer.hashicorp.com/consul/api-docs/txn | Consul's transactions}.
 *
 * @module
 */

import { ConsulClient } from "../client/consul.ts";
import { ConsulWatches } from "../client/watches.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { fromBase64, toBase64 } from "../../../runtime/base/util/bytes.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import {
  type Backend,
  escapeKey,
  SharedChangeFeeds,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
} from "../../../os/store/driver.ts";
import { nameIn } from "../../../runtime/base/system/namespace.ts";

/** The query string that detects changes below a path: the index changes with each of them, and the body stays small. */
const CHANGES_QUERY = "?keys&separator=/";

interface ConsulKvPair {
  readonly Key: string;
  readonly Value: string | null;
  readonly ModifyIndex: number;
}

interface TransactionResponse {
  readonly Results?: readonly { readonly KV: ConsulKvPair }[] | null;
  readonly Errors?: readonly { readonly What: string }[] | null;
}

class ConsulBackend implements Backend {
  readonly name = "consul";
  // These follow from Consul's limits for a transaction: 64 operations, of which a step may need two, and 512 KiB in
  // total, in base64.
  readonly can = { steps: 32, durable: true, minTtl: 1, maxValue: 256 * 1_024 };
  readonly keepsAlive = true;
  readonly #client: ConsulClient;
  readonly #prefix: string;
  readonly #system: System;
  readonly #watches: ConsulWatches;
  readonly #changeFeeds = new SharedChangeFeeds((prefix, signal) => this.#pollChangedKeys(prefix, signal));

  constructor(
    client: ConsulClient,
    { prefix, system }: { readonly prefix: string; readonly system: System },
  ) {
    this.#client = client;
    this.#prefix = prefix;
    this.#system = system;
    this.#watches = new ConsulWatches(client, {
      anyChange: [`kv/${prefix}${CHANGES_QUERY}`],
      clock: system.clock,
    });
  }

  async read(key: string, options?: KvOptions): Promise<Versioned> {
    const { body } = await this.#client.get<ConsulKvPair[]>(`kv/${this.#pathOf(key)}?consistent`, options);
    return body === undefined ? { key, data: undefined, version: 0 } : this.#versionedEntryOf(body[0]!);
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    const { body = [] } = await this.#client.get<ConsulKvPair[]>(
      `kv/${this.#pathOf(prefix)}?consistent&recurse`,
      options,
    );
    // If the result is empty, check the permission by reading a single key. A recursive read silently omits what the
    // token may not read, while the read of one key is refused.
    if (body.length === 0) await this.read(prefix);
    return body.map((pair) => this.#versionedEntryOf(pair));
  }

  async swap(steps: readonly Swap[], options?: KvOptions): Promise<number | undefined> {
    // Write random flags, so that each write gets a new index. Consul keeps an entry's index if neither its value nor
    // its flags change.
    const randomFlags = Math.floor(this.#system.random.next() * Number.MAX_SAFE_INTEGER);
    const operations = steps.flatMap((step) =>
      transactionVerbsOf(step).map((Verb) => ({
        KV: {
          Verb,
          Key: this.#pathOf(step.key),
          Index: step.version,
          Flags: randomFlags,
          Value: step.data && toBase64(step.data),
        },
      }))
    );
    // Request "consistent", because otherwise a former leader may respond to a transaction that contains only checks.
    const { body } = await this.#client.put<TransactionResponse>("txn?consistent", operations, options);
    if (body === undefined) throw this.#client.error("refused", "it has no /v1/txn. Is it a Consul agent?");
    const { Results, Errors } = body;
    if (!Errors?.length) return Math.max(0, ...Results?.map(({ KV }) => KV.ModifyIndex) ?? []);
    const unexpectedError = Errors.find(({ What }) =>
      !/index is stale|failed index check|doesn't exist|" exists/.test(What)
    );
    if (unexpectedError === undefined) return undefined;
    throw this.#client.error(
      /Permission denied/.test(unexpectedError.What) ? "denied" : "refused",
      unexpectedError.What,
    );
  }

  changes(prefix: string, signal: AbortSignal): AsyncIterable<string | undefined> {
    return this.#changeFeeds.keys(prefix, { signal, clock: this.#system.clock });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Yields the keys that have changed. Consul reports only that something has changed, so all keys under the prefix are
   * read and compared.
   */
  async *#pollChangedKeys(
    prefix: string,
    signal: AbortSignal,
  ): AsyncGenerator<{ readonly key: string }[], void> {
    const path = `kv/${this.#pathOf(prefix)}`;
    await this.read(prefix); // Throws if the token may not read. The queries below would just find nothing.
    let knownIndexes: Map<string, number> | undefined;
    for await (const _ of this.#watches.results(path + CHANGES_QUERY, signal)) {
      const { body = [] } = await this.#client.get<ConsulKvPair[]>(`${path}?consistent&recurse`, { signal });
      const previousIndexes = knownIndexes;
      const currentIndexes = knownIndexes = new Map(body.map(({ Key, ModifyIndex }) => [Key, ModifyIndex]));
      const changedPaths = previousIndexes === undefined
        ? []
        : [...new Set([...previousIndexes.keys(), ...currentIndexes.keys()])];
      yield changedPaths.filter((path) => previousIndexes!.get(path) !== currentIndexes.get(path)).map((
        path,
      ) => ({
        key: this.#keyOf(path),
      }));
    }
  }

  /**
   * Returns the Consul path of a key. The key's bucket becomes a folder. Further slashes are escaped, because Consul
   * normalizes paths.
   */
  #pathOf(key: string): string {
    return this.#prefix + escapeKey(key).replace(/(?<=.)=2F/, "/");
  }

  #keyOf(path: string): string {
    return unescapeKey(path.slice(this.#prefix.length));
  }

  #versionedEntryOf({ Key, Value, ModifyIndex }: ConsulKvPair): Versioned {
    return { key: this.#keyOf(Key), data: fromBase64(Value ?? ""), version: ModifyIndex };
  }
}

function transactionVerbsOf({ data, version }: Swap): string[] {
  if (version === undefined) return [data === null ? "delete" : "set"];
  if (data) return ["cas"];
  if (version === 0) return ["check-not-exists"];
  // Check the index and then delete, instead of using "delete-cas", which also succeeds if another process has deleted
  // the entry.
  return data === null ? ["check-index", "delete"] : ["check-index"];
}

export default definePlugin({
  kind: "kv",
  name: "consul",
  namespaces: true,
  async create({ address, namespace, system, tls }) {
    const client = await ConsulClient.open({ address, system, tls });
    return new VersionedKv(
      new ConsulBackend(client, { prefix: `${nameIn(namespace, "muon")}/`, system }),
      system.clock,
    );
  },
});
