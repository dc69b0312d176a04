/**
 * Parses `--kv` and `--db`: one URL for all buckets, or `BUCKET=URL` for some buckets, separated by commas.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { redactCredentials } from "../../runtime/base/log/redact.ts";
import { fileInNamespace } from "../../runtime/base/system/namespace.ts";
import { splitUrl } from "../../runtime/plugin/plugin.ts";
import { KV_STORE_KIND, type StoreKind } from "./kinds.ts";

/**
 * Matches the commas that separate the parts of a setting. A comma before `host:port` is excluded, because it separates
 * the servers of one URL.
 */
const PART_SEPARATOR = /,(?!(?:(?:https?|tls):\/\/)?(?:[\w.-]+|\[[\da-f:]+\]):\d+(?:[,/?]|$))/i;

/**
 * Parses `--kv` or `--db`. Returns the URLs by bucket. The URL for all other buckets has the key `""`.
 *
 * @throws {TypeError} If the setting is invalid.
 */
export function parseStoreUrls(
  context: Pick<ResourceContext, "setting">,
  flag: StoreKind["kind"],
): ReadonlyMap<string, string> {
  const urls = new Map<string, string>();
  const setting = context.setting(flag, null);
  for (const [index, part] of rejoinUrlPieces(setting?.split(PART_SEPARATOR) ?? []).entries()) {
    const [, bucket = "", url = ""] = /^(?:([\w.-]+)=)?(.*)$/s.exec(part.trim())!;
    if (url === "" || urls.has(bucket)) {
      // Do not quote the part if the setting may contain a password: after a comma in a password, the part would be a
      // piece of that password.
      const mayHavePassword = /[@?]|password/i.test(setting!);
      const partLabel = mayHavePassword ? `its part ${index + 1}` : `"${redactCredentials(part)}"`;
      const hint = mayHavePassword ? '. Write "," in a password as %2C' : "";
      const problem = url === "" ? "has no URL" : "is set twice";
      throw new TypeError(
        `--${flag} must be a URL, or BUCKET=URL for some buckets: ${partLabel} ${problem}${hint}`,
      );
    }
    urls.set(bucket, normalizeStoreUrl(url));
  }
  return urls;
}

/**
 * Converts the URL schemes that hosting providers hand out, `postgresql:` and `rediss:`, to the schemes of muon's
 * stores.
 */
export function normalizeStoreUrl(url: string): string {
  return url.replace(/^postgresql:/, "postgres:").replace(/^rediss:/, "redis:rediss:");
}

/** Whether the URL of a store names an SQLite file that does not exist yet. */
export async function isMissingFile(
  url: string,
  { namespace, system: { platform } }: Pick<ResourceContext, "namespace" | "system">,
): Promise<boolean> {
  const { name, address } = splitUrl(url);
  if (name !== "sqlite") return false;
  const path = fileInNamespace(namespace, address ?? `${platform.stateDirectory}/muon/kv.db`, platform);
  return await platform.files?.stat(path) === undefined;
}

/**
 * Rejoins the comma-separated pieces that belong to one URL, because the comma was in its password, its host list, or a
 * parameter.
 */
function rejoinUrlPieces(pieces: readonly string[]): string[] {
  const parts: string[] = [];
  for (const [index, piece] of pieces.entries()) {
    const [, address] = /:\/\/(.*)$/s.exec(parts.at(-1) ?? "") ?? [];
    const remainingText = pieces.slice(index).join().trim();
    const beginsUrl = /^([\w.-]+=)?[\w+-]+:/.test(piece.trim()) ||
      Object.hasOwn(KV_STORE_KIND.builtIn ?? {}, piece.trim());
    const continuesUrl = address !== undefined && !beginsUrl && (
      /^[^/?@]*:[^/?@]*$/.test(address) && /^[^/?]*[^/?=]@/.test(remainingText) ||
      !/[/?]/.test(address) && /^\w[\w.-]*(,\w[\w.-]*(:\d+)?)*[/?]/.test(remainingText) ||
      address.includes("?") && /^[^\s=/@.][^=/]*(&|$)/.test(piece)
    );
    // The comma is in a password if the address so far has no "@", and what follows its colon is not a port.
    const isInPassword = /^[^/?@:,[]*:(?!\d+(,|$))[^/?@]*$/.test(address ?? "") &&
      /^[^/?]*@/.test(remainingText);
    parts.push(continuesUrl || isInPassword ? `${parts.pop()},${piece}` : piece);
  }
  return parts;
}
