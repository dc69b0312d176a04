/**
 * JSON values that muon's own components hold in a store.
 *
 * @module
 */

import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import type { KvStep } from "../store/kv.ts";
import type { Store } from "./stores.ts";

type StepOptions = Pick<KvStep, "revision" | "ttl">;

/**
 * The JSON values under one key prefix. Unlike a bucket, it has no schema, and several prefixes can share the store of
 * one bucket name.
 */
export class JsonDocuments<T> {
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

  /** Returns the commit step that writes a value, or deletes it if the value is `null`. */
  step(key: string, value: T | null, conditions: StepOptions = {}): KvStep {
    return {
      key: this.#prefix + key,
      value: value === null ? null : utf8(JSON.stringify(value)),
      ...conditions,
    };
  }

  /**
   * Writes a value, or deletes it if the value is `null`. Returns `false` if the entry's revision differs from
   * `revision`.
   */
  async write(key: string, value: T | null, conditions?: StepOptions): Promise<boolean> {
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
      const rangeStart = after === undefined ? {} : { after: this.#prefix + after };
      for await (const { value } of kv.list(this.#prefix + prefix, { ...rangeStart, signal })) {
        const parsedDocument: T = JSON.parse(text(value));
        if (keep(parsedDocument) && values.push(parsedDocument) >= limit) break;
      }
      return values;
    });
  }
}
