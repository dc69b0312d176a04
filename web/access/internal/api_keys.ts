/**
 * Reads the file of API keys. It has one line for each key: `NAME SHA256 PATTERNS scopes=SCOPES`.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { Logger } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { fileText } from "../../../runtime/base/util/text_file.ts";
import { listOf, OptionError } from "../../../runtime/config/settings.ts";
import { methodPatterns } from "../../routing/exposure.ts";
import { describeFileError } from "../../../runtime/base/system/file_error.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";

/** The entry of an API key in the key file. */
export interface ApiKey {
  /** The name of the key's account. */
  readonly name: string;
  /** The key's scopes, which access rules can refer to. */
  readonly scopes: readonly string[];
  /** The patterns of the methods that the key may call, as they are written in the file. */
  readonly patterns: readonly string[];
  /** Returns whether the key may call a method. */
  readonly allows: ReturnType<typeof methodPatterns>;
}

/** Returns the current entry of a key in the key file; `undefined` if the key is not listed. */
export type FindKey = (key: string) => Promise<ApiKey | undefined>;

/** How long the keys are cached before their file is read again, in ms. */
const KEYS_TTL = 1_000;
const KEY_LINE =
  /^(\S+)\s+([\da-f]{64})(?:\s+(?!scopes=|#)(?:'([^']*)'|"([^"]*)"|(\S+)))?(?:\s+scopes=([^\s'"]+))?(?:\s+#.*)?$/i;

/**
 * Reads a key file, and returns a function that looks up a key. A lookup reads the file again if the last read was more
 * than a second ago.
 *
 * @throws {OptionError} If the file cannot be read, or has an invalid line.
 */
export async function openApiKeyFile(
  path: string,
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
): Promise<FindKey> {
  let text: string | undefined = await readText(path).catch((error: NodeJS.ErrnoException) => {
    throw new OptionError(
      `Cannot read the keys in ${path}: ${describeFileError(error)}`,
      "write it with a line for each key: muon help api",
    );
  });
  let keys = parseKeys(text, { path, log }, (error) => {
    throw error;
  });
  // On a reload, skip invalid lines, and refuse all keys if the file is unreadable. Keeping the old keys would let a
  // mistake in the file keep a revoked key valid.
  const reload = async () => {
    const latestText = await readText(path).catch((error: NodeJS.ErrnoException): undefined => {
      if (text === undefined) return;
      log.error("cannot read the API keys; all keys are refused", { path, reason: describeFileError(error) });
    });
    if (latestText === text) return;
    text = latestText;
    const previousKeys = keys;
    keys = parseKeys(
      text ?? "",
      { path, log },
      ({ message }) => log.error("an API key is ignored", { reason: message }),
    );
    const changes = changesBetween(previousKeys, keys);
    if (Object.values(changes).some((names) => names !== "")) {
      log.warn("the API keys have changed", { path, ...changes });
    }
  };
  let readAt = clock.now();
  let pendingReload: Promise<void> | undefined;
  return async (key) => {
    if (clock.now() - readAt > KEYS_TTL) {
      readAt = clock.now();
      pendingReload ??= reload().finally(() => pendingReload = undefined);
    }
    await pendingReload;
    return keys.get(toHex(createHash("sha256").update(key).digest()));
  };
}

async function readText(path: string): Promise<string> {
  return fileText(await readFile(path), (reason) => new Error(reason));
}

/** Returns the keys by their hash. An invalid line is skipped, after its error has been passed to `onInvalidLine`. */
function parseKeys(
  text: string,
  { path, log }: { readonly path: string; readonly log: Logger },
  onInvalidLine: (error: Error) => void,
): ReadonlyMap<string, ApiKey> {
  const keys = new Map<string, ApiKey>();
  const firstLines = new Map<string, number>();
  for (const [at, line] of text.split("\n").map((rawLine) => rawLine.trim()).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const [, name, digits = "", singleQuoted, doubleQuoted, unquoted, scopes] = KEY_LINE.exec(line) ?? [];
    const patterns = singleQuoted ?? doubleQuoted ?? unquoted ?? "*";
    const hash = digits.toLowerCase();
    const firstLine = firstLines.get(hash);
    if (firstLine === undefined) firstLines.set(hash, at + 1);
    try {
      // Refuse "-" as a pattern: sha256sum prints it after the hash, so it was probably pasted by mistake.
      if (name === undefined || patterns === "-") {
        throw new OptionError(
          `Line ${at + 1} of ${path} must have a name, the SHA-256 of a key, and what it may call`,
          "write acme HASH shop.orders,shop.catalog.* where HASH is the output of: printf %s KEY | sha256sum | cut -c-64",
        );
      }
      const allowsMethod = methodPatterns(patterns, `Line ${at + 1} of ${path}`, { excludesAnyCase: true });
      if (firstLine === undefined) {
        keys.set(hash, {
          name,
          scopes: scopes?.split(",") ?? [],
          patterns: listOf(patterns),
          allows: allowsMethod,
        });
        continue;
      }
      const lines = `${firstLine}, ${at + 1}`;
      log.error("two lines have the same API key; it may call only what both allow", { path, lines });
      const earlierKey = keys.get(hash);
      if (earlierKey === undefined) continue;
      keys.set(hash, {
        ...earlierKey,
        allows: (...called) => earlierKey.allows(...called) && allowsMethod(...called),
      });
    } catch (error) {
      onInvalidLine(error as Error);
    }
  }
  return keys;
}

/** Lists the names whose keys were added, removed or changed. */
function changesBetween(
  previousKeys: ReadonlyMap<string, ApiKey>,
  after: ReadonlyMap<string, ApiKey>,
): Readonly<Record<"added" | "removed" | "changed", string>> {
  const [onlyBefore, onlyAfter] = [namesOnlyIn(previousKeys, after), namesOnlyIn(after, previousKeys)];
  return {
    added: onlyAfter.filter((name) => !onlyBefore.includes(name)).join(", "),
    removed: onlyBefore.filter((name) => !onlyAfter.includes(name)).join(", "),
    changed: onlyAfter.filter((name) => onlyBefore.includes(name)).join(", "),
  };
}

/** Lists the names of the keys in `keys` that `others` lacks, or has with other permissions. */
function namesOnlyIn(
  keys: ReadonlyMap<string, ApiKey>,
  others: ReadonlyMap<string, ApiKey>,
): readonly string[] {
  return [...keys].filter(([hash, key]) => JSON.stringify(key) !== JSON.stringify(others.get(hash)))
    .map(([, { name }]) => name);
}
