/**
 * Helpers for tests of the `gossip` registry on real sockets.
 *
 * @module
 */

import { system } from "../../mod.ts";
import {
  createGossipRegistry,
  type GossipRegistry,
  type GossipRegistryOptions,
} from "../../runtime/registry/gossip/gossip.ts";

/** A key of 32 bytes. */
export const KEY = btoa("k".repeat(32));
/** A key of 16 bytes. */
export const OTHER_KEY = btoa("o".repeat(16));

/** Starts a member on loopback, by default with {@link KEY}. */
export async function startMember(options: Partial<GossipRegistryOptions> = {}): Promise<GossipRegistry> {
  return await createGossipRegistry({
    system: await system(),
    address: "127.0.0.1:0",
    keys: [KEY],
    ...options,
  });
}
