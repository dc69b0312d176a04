/**
 * Deprecated types whose members differ from those of the types that replace them.
 *
 * @module
 */

import type { DenoKvRegistryOptions } from "../runtime/registry/denokv/denokv.ts";
import type { Selector as CurrentSelector } from "../runtime/selector/selector.ts";
import type { DenoKvStore } from "../runtime/system/kv_store.ts";

/** @deprecated Pass what `Deno.openKv` returns to `createDenoKvRegistry` of `@muon/muon/registry/denokv`. */
export interface KvStore extends Omit<DenoKvStore, "get" | "atomic"> {}

/** @deprecated Use `DenoKvRegistryOptions` of `@muon/muon/registry/denokv`. */
export interface KvRegistryOptions extends Omit<DenoKvRegistryOptions, "kv"> {
  /** An open store, or a function that opens the store at an address. */
  readonly kv: KvStore | ((address: string) => Promise<KvStore>);
}

/** @deprecated Write a `Strategy` of `@muon/muon/selector`. */
export interface Selector extends Omit<CurrentSelector, "explain" | "untried" | "refresh"> {}
