/**
 * Caches what one request on the edge has read, for the following requests. A long-running process does not need this,
 * because its resources stay open.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";

/** How long the edge uses entries of a store without reading them again, in ms. */
export const ISOLATE_CACHE_TTL = 2_000;

/** A cache slot for one value, which later requests on the edge may use. */
export interface IsolateCacheSlot<T> {
  /**
   * Returns the value, and for how many more ms it may be used. Returns `undefined` if there is no value, or it has
   * expired.
   */
  get(): { readonly value: T; readonly left: number } | undefined;
  /** Caches a value that was just read. */
  set(value: T): void;
}

/** Returns the isolate's cache slot for a key. Returns `undefined` in a long-running process, which has no such cache. */
export function isolateCacheSlot<T>(
  { isolate, system: { clock } }: Pick<ResourceContext, "isolate" | "system">,
  key: string,
  lifetime: number = ISOLATE_CACHE_TTL,
): IsolateCacheSlot<T> | undefined {
  return isolate && {
    get() {
      const entry = isolate.memory.get(key) as { readonly value: T; readonly until: number } | undefined;
      return entry && entry.until > clock.now()
        ? { value: entry.value, left: entry.until - clock.now() }
        : undefined;
    },
    set: (value) => void isolate.memory.set(key, { value, until: clock.now() + lifetime }),
  };
}

/** Returns the cached value, or else reads the value and caches it. */
export async function cachedOrRead<T>(
  slot: IsolateCacheSlot<T> | undefined,
  read: () => Promise<T>,
): Promise<T> {
  const cachedValue = slot?.get();
  if (cachedValue !== undefined) return cachedValue.value;
  const value = await read();
  slot?.set(value);
  return value;
}
