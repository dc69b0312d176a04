/**
 * The service `muon.kv`, which gives other processes access to the store of its process, and the store `muon`, which
 * calls that service.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { allowInOs } from "../auth/allow.ts";
import { osCredentials } from "../auth/credentials.ts";
import { cachedOrRead, isolateCacheSlot } from "../shared/recent.ts";
import type { KvAbilities, KvStep } from "../store/kv.ts";
import { ABILITIES_CACHE_TTL, rethrowAsStoreError, ServiceKv } from "./service_client.ts";
import {
  createStoreMethods,
  invalidInputError,
  STORE_ENDPOINTS,
  storeEndpointsOf,
  type StoreMethods,
} from "./service_methods.ts";
import { stores } from "./stores.ts";

/** The methods of the service `muon.kv`. A key is `BUCKET/KEY`. */
export interface KvMethods extends StoreMethods {
  /** Writes one value. */
  put(
    input: { readonly key: string; readonly value: Uint8Array; readonly ttl?: number },
    ctx: Context,
  ): Promise<void>;
  /** Deletes an entry. */
  del(input: { readonly key: string }, ctx: Context): Promise<void>;
}

/**
 * Definition of the service `muon.kv`.
 *
 * @example
 * ```ts
 * await createService().handle(kvDefinition, kvService).run(); // Other processes use it with --kv muon:
 * ```
 */
export const kvDefinition: ServiceDefinition<KvMethods> = {
  name: "muon.kv",
  version: "1.0.0",
  handler: "KV",
  metadata: {},
  forward: [],
  uses: [stores],
  interceptors: [allowInOs],
  endpoints: storeEndpointsOf("KV", { put: "write", del: "write", ...STORE_ENDPOINTS }),
  subscriptions: [],
};

/** Implements the service `muon.kv` with the store that `--kv` chooses. */
export const kvService: KvMethods = {
  ...createStoreMethods(stores),
  put: (input, ctx) =>
    input?.value == null ? Promise.reject(invalidInputError("value is missing")) : commitStep(input, ctx),
  del: (input, ctx) => commitStep({ ...input, value: null }, ctx),
};

async function commitStep(step: KvStep, ctx: Context): Promise<void> {
  if ((await kvService.commit({ steps: [step] }, ctx)).revision !== undefined) return;
  throw ownError(
    "aborted",
    `${step.key} was not written: its revision has changed, or a lock is no longer held`,
  );
}

export default definePlugin({
  kind: "kv",
  name: "muon",
  // The store finds its service in the registry, so both already have the same namespace.
  namespaces: true,
  takesAddress: false,
  async create({ caller, system, limits, resources }) {
    const client = caller.client(kvDefinition, { credentials: caller.use(osCredentials) });
    const abilities = await cachedOrRead(
      isolateCacheSlot<KvAbilities>({ ...resources, system }, "abilities of muon.kv", ABILITIES_CACHE_TTL),
      () => client.abilities().catch(rethrowAsStoreError),
    );
    return new ServiceKv(client, { can: abilities, limits, clock: system.clock });
  },
});
