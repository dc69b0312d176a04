/**
 * Namespaces keep environments and projects apart on the same servers and on the same machine.
 *
 * @module
 */

import { startOfFileName } from "./file_path.ts";
import type { Inodes, Platform } from "./platform.ts";

/** The rule for a valid namespace, in words, for error messages. */
export const NAMESPACE_RULE =
  'up to 32 lower-case letters, digits and "-", from a letter to a letter or digit, and not "key" or a device of Windows';

/**
 * Whether a text is a valid namespace. A valid namespace can be used unchanged in a file name, a DNS label, a NATS
 * subject or stream, and a Redis key. It contains no `_`, so SQL names can use `_` in place of `-`. The name `key` is
 * reserved, because a file of that name is next to the folders of the namespaces.
 */
export function isNamespace(text: string): boolean {
  return /^(?!(key|con|prn|aux|nul|com\d|lpt\d)$)[a-z]([a-z\d-]{0,30}[a-z\d])?$/.test(text);
}

/** Qualifies a name with a namespace, as in `muon.kv@staging`. Without a namespace, the name is unchanged. */
export function nameIn(namespace: string | undefined, name: string): string {
  return namespace === undefined ? name : `${name}@${namespace}`;
}

/**
 * Returns the path of a file in a namespace. SQLite's `:memory:` is not a file, and is returned unchanged.
 *
 * If the path is a symbolic link, the namespace's folder is beside the link's target, so that all links to one file share
 * their data. A file that the namespace already has beside the link stays in use.
 *
 * @example
 * ```ts
 * fileInNamespace("staging", "data/kv.db", platform); // "data/staging/kv.db"
 * fileInNamespace(undefined, "data/kv.db", platform); // "data/kv.db"
 * ```
 */
export function fileInNamespace(
  namespace: string | undefined,
  path: string,
  platform: Platform & Inodes,
): string {
  if (namespace === undefined || path === ":memory:") return path;
  const beside = (file: string): string => {
    const nameStart = startOfFileName(file);
    return `${file.slice(0, nameStart)}${namespace}/${file.slice(nameStart)}`;
  };
  const linkedFile = platform.linkedFileOf?.(path);
  return beside(
    linkedFile === undefined || platform.inodeOf?.(beside(path)) !== undefined ? path : linkedFile,
  );
}

/** A built-in registry that can detect records in other namespaces. */
export interface SeesNamespaces {
  /** Whether another namespace has records. Having no namespace counts as a namespace. */
  hasOtherNamespaces?(): Promise<boolean>;
}

/**
 * Whether a service that is missing from a registry may be running in another namespace. The result is `true` unless
 * the registry knows that no other namespace has records.
 */
export async function mayRunElsewhere(registry: object & SeesNamespaces): Promise<boolean> {
  return await registry.hasOtherNamespaces?.().catch(() => true) ?? true;
}
