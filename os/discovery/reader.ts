/**
 * A read replica for discovery: a `muon.discovery` that serves a copy of another registry, and accepts no writes.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import type { BuiltInResource, Resource } from "../../runtime/base/model/resource.ts";
import { type CachedRegistry, createCachedRegistry } from "../../runtime/registry/cache.ts";
import { DISCOVERY_SERVICE } from "../../runtime/registry/muon/snapshot.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type { Service } from "../../runtime/service/service.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { backgroundResource } from "../shared/service.ts";
import { discoveryDefinition, type DiscoveryMethods, readMethods } from "./service.ts";

/** The delay before the first read of the source registry is retried, in ms. */
const RETRY_DELAY = 1_000;

/**
 * Adds a read-only `muon.discovery` to a service that has not started yet, and returns that service. It serves the
 * records of `source` from memory, even while `source` is unreachable. Until the records have been read once, lookups
 * fail with `unavailable`. Writes fail with `unimplemented`.
 *
 * @param service The service to add it to. It must register in a registry other than `source`, because callers of
 *   `muon.discovery` would otherwise send it writes.
 * @param source The registry to copy. The caller disposes it.
 *
 * @example
 * ```ts
 * const writer = createMuonRegistry({ address: "10.0.0.2:8090", system: await system() });
 * await serveDiscoveryReader(createService({ registry: "memory" }), writer).run();
 * ```
 */
export function serveDiscoveryReader(service: Service, source: Registry): Service {
  const registryCopy: Resource<CachedRegistry> & BuiltInResource = {
    name: "copy of the registry",
    isBuiltIn: true,
    open: ({ system, log }) => createCachedRegistry({ registry: source, system, log }),
    // A stale copy counts as ready. Otherwise a load balancer would drop all readers while the writer is down.
    ready: (cached) =>
      cached.listServices().catch((cause) => {
        throw new MuonError("unavailable", `it has not been read yet: ${messageOf(cause)}`, { cause });
      }),
  };
  // Read the source right at the start, because it may be unreachable when the first client calls.
  const firstRead = backgroundResource("discovery reader", async ({ use, log, system }, signal) => {
    for (let hasFailed = false; !signal.aborted; hasFailed = true) {
      try {
        return void await use(registryCopy).listServices({ signal });
      } catch (error) {
        if (!hasFailed && !signal.aborted) {
          log.warn("cannot read the registry yet; will try again", { error });
        }
      }
      await sleep(system.clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
    }
  });
  const refuseWrite = () =>
    Promise.reject(
      ownError(
        "unimplemented",
        `This ${DISCOVERY_SERVICE} is read-only: name the writer in --registry_address, and this one in --discovery_readers`,
      ),
    );
  const readOnlyMethods = readMethods((context) => context.use(registryCopy));
  const methods: DiscoveryMethods = {
    ...readOnlyMethods,
    async snapshot(input, ctx) {
      const snapshot = await readOnlyMethods.snapshot(input, ctx);
      const { away: unreachableFor } = ctx.use(registryCopy);
      return unreachableFor === 0 ? snapshot : { ...snapshot, away: Math.ceil(unreachableFor) };
    },
    register: refuseWrite,
    renew: refuseWrite,
    deregister: refuseWrite,
  };
  return service.handle({ ...discoveryDefinition, uses: [registryCopy, firstRead] }, methods);
}
