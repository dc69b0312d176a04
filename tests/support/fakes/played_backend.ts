/**
 * A backend of `VersionedKv` in memory, which announces only the changes that the test names.
 *
 * @module
 */

import type { Backend, Swap, Versioned } from "../../../os/store/internal/versioned.ts";
import { PushIterator } from "../../../runtime/base/util/push_iterator.ts";

/** The backend. Its scans ignore the prefix, as the interface allows. */
export class PlayedBackend implements Backend {
  readonly name = "played";
  readonly can = { steps: 2, durable: true, minTtl: 1, maxValue: 1_000 };
  /** The entries, by key. */
  readonly entries = new Map<string, Versioned>();
  /** The requests so far, such as `read a/1`, `scan a/` and `swap a/1`. */
  readonly requests: string[] = [];
  /** Awaited before each request is carried out. */
  before: ((request: string) => unknown) | undefined;
  /** The announcements for the latest watch. */
  feed: PushIterator<string | undefined> | undefined;
  #version = 0;

  /** Writes at once, as another process. */
  put(key: string, data: Uint8Array): void {
    this.entries.set(key, { key, data, version: ++this.#version });
  }

  async read(key: string): Promise<Versioned> {
    await this.#receive(`read ${key}`);
    return this.entries.get(key) ?? { key, data: undefined, version: 0 };
  }

  async scan(prefix: string): Promise<Versioned[]> {
    await this.#receive(`scan ${prefix}`);
    return [...this.entries.values()];
  }

  async swap(
    steps: readonly Swap[],
    options?: { readonly signal?: AbortSignal | undefined },
  ): Promise<number | undefined> {
    await this.#receive(`swap ${steps.map(({ key }) => key)}`);
    options?.signal?.throwIfAborted();
    const holds = ({ key, version }: Swap) =>
      version === undefined || version === (this.entries.get(key)?.version ?? 0);
    if (!steps.every(holds)) return undefined;
    const version = ++this.#version;
    for (const { key, data } of steps) {
      // As in NATS, a deleted key leaves a trace.
      if (data !== undefined) this.entries.set(key, { key, data: data ?? undefined, version });
    }
    return version;
  }

  changes(_prefix: string, signal: AbortSignal): AsyncIterable<string | undefined> {
    return this.feed = new PushIterator({ signal });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#receive("close");
  }

  async #receive(request: string): Promise<void> {
    if (this.requests.push(request) > 1_000) throw new RangeError(`The store asks without end: ${request}`);
    await this.before?.(request);
  }
}
