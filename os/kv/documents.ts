/**
 * JSON values that muon's own parts keep in a store.
 *
 * @module
 */

import { text, utf8 } from "../../runtime/util/bytes.ts";
import type { KvStep } from "../store/kv.ts";
import type { Store } from "./stores.ts";

type Conditions = Pick<KvStep, "revision" | "ttl">;

/** The values under one prefix. Unlike a bucket, it has no schema, and several prefixes can be in the store of one name. */
export class Documents<T> {
  readonly #store: Store;
  readonly #prefix: string;

  constructor(store: Store, prefix: string) {
    this.#store = store;
    this.#prefix = prefix;
  }

  /** Returns a value with its revision, or `undefined` if there is none. */
  async get(key: string): Promise<{ readonly value: T; readonly revision: number } | undefined> {
    const entry = await this.#store.use((kv, options) => kv.get(this.#prefix + key, options));
    return entry && { value: JSON.parse(text(entry.value)), revision: entry.revision };
  }

  /** Returns the step that writes a value; `null` deletes it. */
  step(key: string, value: T | null, conditions: Conditions = {}): KvStep {
    return {
      key: this.#prefix + key,
      value: value === null ? null : utf8(JSON.stringify(value)),
      ...conditions,
    };
  }

  /** Writes a value; `null` deletes it. Returns `false` if the entry has another revision than `revision`. */
  async write(key: string, value: T | null, conditions?: Conditions): Promise<boolean> {
    return await this.#store.use((kv, options) => kv.commit([this.step(key, value, conditions)], options)) !==
      undefined;
  }

  /** Returns the values in the order of their keys. */
  list({ prefix = "", after, limit = Infinity, keep = () => true }: {
    readonly keep?: (value: T) => boolean;
    readonly prefix?: string | undefined;
    readonly after?: string | undefined;
    readonly limit?: number | undefined;
  } = {}): Promise<T[]> {
    return this.#store.use(async (kv, { signal }) => {
      const values: T[] = [];
      const from = after === undefined ? {} : { after: this.#prefix + after };
      for await (const { value } of kv.list(this.#prefix + prefix, { ...from, signal })) {
        const parsed: T = JSON.parse(text(value));
        if (keep(parsed) && values.push(parsed) >= limit) break;
      }
      return values;
    });
  }
}
