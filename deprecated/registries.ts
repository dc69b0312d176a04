/**
 * Deprecated registries that the main entry exports. The code of each is loaded only when it is created, so that other
 * programs start without that code.
 *
 * @module
 */

import type { MdnsRegistryOptions } from "../runtime/registry/mdns/mdns.ts";
import type { Registry } from "../runtime/registry/registry.ts";
import type { KvRegistryOptions } from "./types.ts";

/**
 * @deprecated Use `createDenoKvRegistry` of `@muon/muon/registry/denokv`. It does not share its records with this
 *   registry.
 */
export function createKvRegistry(options: KvRegistryOptions): Registry {
  return lazyRegistry("kv", import("./kv_registry.ts").then((module) => module.kvRegistry(options)));
}

/** @deprecated Import it from `@muon/muon/registry/mdns`. */
export function createMdnsRegistry(options: MdnsRegistryOptions): Registry {
  return lazyRegistry(
    "mdns",
    import("../runtime/registry/mdns/mdns.ts").then((module) => module.createMdnsRegistry(options)),
  );
}

/**
 * Returns a registry that forwards each call to a registry that is still loading. If loading fails, each use fails with
 * that error.
 */
function lazyRegistry(name: string, registry: Promise<Registry>): Registry {
  let loadedRegistry: Registry | undefined;
  const whenSettled = registry.then((created): void => void (loadedRegistry = created), () => {});
  return {
    name,
    get address() {
      return loadedRegistry?.address;
    },
    get away() {
      return loadedRegistry?.away ?? 0;
    },
    expired: (service) => loadedRegistry?.expired?.(service),
    unreadable: (service) => loadedRegistry?.unreadable?.(service),
    register: async (service, options) => (await registry).register(service, options),
    renew: async (service, options) => (await registry).renew?.(service, options) ?? false,
    deregister: async (service) => (await registry).deregister(service),
    getService: async (service, options) => (await registry).getService(service, options),
    listServices: async (options) => (await registry).listServices(options),
    watch: (options) => ({
      [Symbol.asyncIterator]() {
        // Write the iterator by hand, because the `return` of a generator would wait for the next event.
        const events = registry.then((created) => created.watch(options)[Symbol.asyncIterator]());
        return {
          next: async () => (await events).next(),
          return: async () => (await events).return?.() ?? { done: true, value: undefined },
        };
      },
    }),
    [Symbol.asyncDispose]: () => whenSettled.then(() => loadedRegistry?.[Symbol.asyncDispose]()),
  };
}
