/**
 * The read layer of discovery: a `muon.discovery` that serves a copy of another registry, and accepts no writes.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import { ownError } from "../../runtime/model/own_errors.ts";
import type { BuiltIn, Resource } from "../../runtime/model/resource.ts";
import { type CachedRegistry, createCachedRegistry } from "../../runtime/registry/cache.ts";
import { DISCOVERY } from "../../runtime/registry/muon/snapshot.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type { Service } from "../../runtime/service/service.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { background } from "../service/service.ts";
import { discoveryDefinition, type DiscoveryMethods, readMethods } from "./service.ts";

/** Pause before the first read is tried again, in ms. */
const RETRY = 1_000;

/**
 * Adds a read-only `muon.discovery` to a service that has not started yet, and returns it. It serves the records of
 * `source` from memory, also while that is unreachable. Until it has read them once, lookups fail with `unavailable`.
 * Writes fail with `unimplemented`.
 *
 * @param service Give it another registry than `source`, or callers of `muon.discovery` would send it writes.
 * @param source The registry to copy. The caller disposes it.
 *
 * @example
 * ```ts
 * const writer = createMuonRegistry({ address: "10.0.0.2:8090", system: await system() });
 * await serveDiscoveryReader(createService({ registry: "memory" }), writer).run();
 * ```
 */
export function serveDiscoveryReader(service: Service, source: Registry): Service {
  const copy: Resource<CachedRegistry> & BuiltIn = {
    name: "copy of the registry",
    isBuiltIn: true,
    open: ({ system, log }) => createCachedRegistry({ registry: source, system, log }),
    // An old copy counts: otherwise a load balancer would drop all readers while the writer is down.
    ready: (cached) =>
      cached.listServices().catch((cause) => {
        throw new MuonError("unavailable", `it has not been read yet: ${messageOf(cause)}`, { cause });
      }),
  };
  // The source may be gone when the first client asks.
  const firstRead = background("discovery reader", async ({ use, log, system }, signal) => {
    for (let failed = false; !signal.aborted; failed = true) {
      try {
        return void await use(copy).listServices({ signal });
      } catch (error) {
        if (!failed && !signal.aborted) log.warn("cannot read the registry yet; will try again", { error });
      }
      await sleep(system.clock, RETRY, { signal, background: true }).catch(() => {});
    }
  });
  const refuse = () =>
    Promise.reject(
      ownError(
        "unimplemented",
        `This ${DISCOVERY} is read-only: name the writer in --registry_address, and this one in --discovery_readers`,
      ),
    );
  const reads = readMethods((context) => context.use(copy));
  const methods: DiscoveryMethods = {
    ...reads,
    async snapshot(input, ctx) {
      const snapshot = await reads.snapshot(input, ctx);
      const { away } = ctx.use(copy);
      return away === 0 ? snapshot : { ...snapshot, away: Math.ceil(away) };
    },
    register: refuse,
    renew: refuse,
    deregister: refuse,
  };
  return service.handle({ ...discoveryDefinition, uses: [copy, firstRead] }, methods);
}
