/**
 * How a declared error is sent: as a detail, which every transport carries.
 *
 * @module
 */

/** The type of the detail that makes an error a declared one. */
export const DECLARED = "muon.DeclaredError";

/** Where some data has values that JSON writes as others: the name of the type, or such names by key. */
export type NativeTypes = "Date" | "bigint" | "bytes" | { readonly [key: string]: NativeTypes };

/** The value of that detail. */
export interface DeclaredDetail {
  /** The name of the error. */
  readonly type: string;
  /** Its data as JSON. @default {none} */
  readonly data?: unknown;
  /** How to restore the data. @default {it is as it was} */
  readonly types?: NativeTypes;
  /** Hash of the schema that has returned the data, if it would change or refuse them in a second run. @default {none} */
  readonly transformedBy?: string;
}

/** Returns name and data of a declared error; `undefined` for any other value. Never throws. */
export function declaredOf(error: unknown): { readonly type: string; readonly data: unknown } | undefined {
  try {
    const { details } = error as { readonly details?: readonly { type: string; value: DeclaredDetail }[] };
    const found = details?.find(({ type }) => type === DECLARED)?.value;
    if (typeof found?.type !== "string") return undefined;
    return { type: found.type, data: restored(found.data, found.types) };
  } catch {
    return undefined;
  }
}

function restored(value: unknown, types: NativeTypes | undefined): unknown {
  if (types === undefined) return value;
  if (types === "Date") return new Date(value as string);
  if (types === "bigint") return BigInt(value as string);
  if (types === "bytes") return bytesOfBase64(value as string);
  const part = (item: unknown, key: string | number): unknown =>
    restored(item, Object.hasOwn(types, key) ? types[key] : undefined);
  return Array.isArray(value)
    ? value.map(part)
    : Object.fromEntries(Object.entries(value as object).map(([key, item]) => [key, part(item, key)]));
}

/** Reads base64 in as little code as a page should load. */
export function bytesOfBase64(text: string): Uint8Array {
  const binary = atob(text);
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}
