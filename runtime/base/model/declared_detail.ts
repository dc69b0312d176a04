/**
 * The wire format of a declared error. It is sent as an error detail, because every transport carries details.
 *
 * @module
 */

/** The type name of the error detail that marks an error as declared by its method. */
export const DECLARED_ERROR_DETAIL = "muon.DeclaredError";

/**
 * Describes which values in some data JSON cannot represent, so that they can be restored: the name of a value's type,
 * or such descriptions by key for an object or array.
 */
export type NativeTypes = "Date" | "bigint" | "bytes" | { readonly [key: string]: NativeTypes };

/** The value of the error detail that describes a declared error. */
export interface DeclaredDetail {
  /** The name of the error. */
  readonly type: string;
  /** The data of the error, as a JSON value. @default {none} */
  readonly data?: unknown;
  /** Which values in `data` must be restored to dates, bigints or bytes. @default {it is as it was} */
  readonly types?: NativeTypes;
  /**
   * The hash of the schema that produced the data. It is set only if running that schema on the data again would change
   * or reject the data. @default {none}
   */
  readonly transformedBy?: string;
}

/** Returns the name and the data of a declared error, or `undefined` for any other value. Never throws. */
export function declaredOf(error: unknown): { readonly type: string; readonly data: unknown } | undefined {
  try {
    const { details } = error as { readonly details?: readonly { type: string; value: DeclaredDetail }[] };
    const detail = details?.find(({ type }) => type === DECLARED_ERROR_DETAIL)?.value;
    if (typeof detail?.type !== "string") return undefined;
    return { type: detail.type, data: restoreNativeTypes(detail.data, detail.types) };
  } catch {
    return undefined;
  }
}

function restoreNativeTypes(value: unknown, types: NativeTypes | undefined): unknown {
  if (types === undefined) return value;
  if (types === "Date") return new Date(value as string);
  if (types === "bigint") return BigInt(value as string);
  if (types === "bytes") return bytesOfBase64(value as string);
  const restoreItem = (item: unknown, key: string | number): unknown =>
    restoreNativeTypes(item, Object.hasOwn(types, key) ? types[key] : undefined);
  return Array.isArray(value)
    ? value.map(restoreItem)
    : Object.fromEntries(Object.entries(value as object).map(([key, item]) => [key, restoreItem(item, key)]));
}

/** Decodes base64. It is written to be as small as possible, because web pages load this code. */
export function bytesOfBase64(text: string): Uint8Array {
  const binaryString = atob(text);
  return new Uint8Array(binaryString.length).map((_, index) => binaryString.charCodeAt(index));
}
