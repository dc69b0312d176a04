/**
 * Reads `--kv` and `--db`: one URL for all buckets, or `BUCKET=URL` for some, separated by commas.
 *
 * @module
 */

import type { ResourceContext } from "../../runtime/model/resource.ts";
import { redact } from "../../runtime/system/log.ts";
import { KV, type StoreKind } from "./kinds.ts";

/** Separates the parts of a setting. A comma before `host:port` separates the servers of one URL instead. */
const SEPARATOR = /,(?!(?:(?:https?|tls):\/\/)?(?:[\w.-]+|\[[\da-f:]+\]):\d+(?:[,/?]|$))/i;

/**
 * Reads `--kv` or `--db`. Returns the URLs by bucket; that for all others has the name `""`.
 *
 * @throws {TypeError} If the setting is invalid.
 */
export function parseUrls(
  context: Pick<ResourceContext, "setting">,
  flag: StoreKind["kind"],
): ReadonlyMap<string, string> {
  const urls = new Map<string, string>();
  const setting = context.setting(flag, null);
  for (const [at, part] of partsOf(setting?.split(SEPARATOR) ?? []).entries()) {
    const [, bucket = "", url = ""] = /^(?:([\w.-]+)=)?(.*)$/s.exec(part.trim())!;
    if (url === "" || urls.has(bucket)) {
      // After a comma in a password, the part is a piece of that password.
      const mayHavePassword = /[@?]|password/i.test(setting!);
      const shown = mayHavePassword ? `its part ${at + 1}` : `"${redact(part)}"`;
      const hint = mayHavePassword ? '. Write "," in a password as %2C' : "";
      const problem = url === "" ? "has no URL" : "is set twice";
      throw new TypeError(
        `--${flag} must be a URL, or BUCKET=URL for some buckets: ${shown} ${problem}${hint}`,
      );
    }
    urls.set(bucket, storeUrl(url));
  }
  return urls;
}

/** Returns the URL of a store for one with a scheme that providers hand out. */
export function storeUrl(url: string): string {
  return url.replace(/^postgresql:/, "postgres:").replace(/^rediss:/, "redis:rediss:");
}

/** Joins the pieces between commas that belong to one URL: to its password, its hosts, or a parameter. */
function partsOf(pieces: readonly string[]): string[] {
  const parts: string[] = [];
  for (const [at, piece] of pieces.entries()) {
    const [, address] = /:\/\/(.*)$/s.exec(parts.at(-1) ?? "") ?? [];
    const rest = pieces.slice(at).join().trim();
    const beginsUrl = /^([\w.-]+=)?[\w+-]+:/.test(piece.trim()) ||
      Object.hasOwn(KV.builtIn ?? {}, piece.trim());
    const continues = address !== undefined && !beginsUrl && (
      /^[^/?@]*:[^/?@]*$/.test(address) && /^[^/?]*[^/?=]@/.test(rest) ||
      !/[/?]/.test(address) && /^\w[\w.-]*(,\w[\w.-]*(:\d+)?)*[/?]/.test(rest) ||
      address.includes("?") && /^[^\s=/@.][^=/]*(&|$)/.test(piece)
    );
    // Without an "@", what follows the colon would have to be a port.
    const isInPassword = /^[^/?@:,[]*:(?!\d+(,|$))[^/?@]*$/.test(address ?? "") && /^[^/?]*@/.test(rest);
    parts.push(continues || isInPassword ? `${parts.pop()},${piece}` : piece);
  }
  return parts;
}
