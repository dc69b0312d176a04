/**
 * Deno KV on Deno: its own with `--unstable-kv`, otherwise npm `@deno/kv`.
 *
 * @module
 */

import { type DenoKvStore, isRemoteKv } from "../../runtime/base/system/kv_store.ts";
import { openNpmKv } from "../machine/kv.ts";
import { realPathOf } from "../machine/paths.ts";

/**
 * Opens a KV file or a remote KV.
 *
 * @param address Path of the file, or URL of a remote KV. Without it, Deno's default database.
 * @throws {MuonError} `failed_precondition`, as {@link openNpmKv} does.
 */
export async function openDenoKv(address?: string): Promise<DenoKvStore> {
  // Missing without the flag, in Deno and in its types.
  const own = (Deno as { openKv?(path?: string): Promise<DenoKvStore> }).openKv;
  if (own === undefined) return await openNpmKv(address);
  // Deno opens no path with a link.
  return await own(address === undefined || isRemoteKv(address) ? address : realPathOf(address));
}
