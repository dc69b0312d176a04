/**
 * Namespaces keep environments and projects apart on the same servers and on the same machine.
 *
 * @module
 */

import { startOfName } from "./file_path.ts";

/** What a namespace must be, for errors. */
export const NAMESPACE_RULE =
  'up to 32 lower-case letters, digits and "-", from a letter to a letter or digit, and not "key" or a device of Windows';

/**
 * Whether a text is a namespace. One is safe as it is in a file name, a label of DNS, a subject or stream of NATS and a
 * key of Redis. It has no `_`, so SQL can write `-` as that. `key` is a file beside the folders of namespaces.
 */
export function isNamespace(text: string): boolean {
  return /^(?!(key|con|prn|aux|nul|com\d|lpt\d)$)[a-z]([a-z\d-]{0,30}[a-z\d])?$/.test(text);
}

/** Returns the name of something that each namespace has for itself: `muon.kv@staging`. */
export function nameIn(namespace: string | undefined, name: string): string {
  return namespace === undefined ? name : `${name}@${namespace}`;
}

/**
 * Returns the path of a file in a namespace. SQLite's `:memory:` is no file, and stays.
 *
 * @example
 * ```ts
 * fileIn("staging", "data/kv.db"); // "data/staging/kv.db"
 * fileIn(undefined, "data/kv.db"); // "data/kv.db"
 * ```
 */
export function fileIn(namespace: string | undefined, path: string): string {
  if (namespace === undefined || path === ":memory:") return path;
  const name = startOfName(path);
  return `${path.slice(0, name)}${namespace}/${path.slice(name)}`;
}

/** A registry of muon that can see beyond its own namespace. */
export interface SeesNamespaces {
  /** Whether another namespace has records. Having no namespace counts as a namespace. */
  hasOtherNamespaces?(): Promise<boolean>;
}

/** Whether a service that a registry lacks may run in another namespace. That is so unless the registry knows better. */
export async function mayRunElsewhere(registry: object & SeesNamespaces): Promise<boolean> {
  return await registry.hasOtherNamespaces?.().catch(() => true) ?? true;
}
