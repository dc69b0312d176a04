/**
 * The type that a value has after it was encoded and decoded by a codec. `docs/reference/values.md` has the rules.
 *
 * @module
 */

type PlainData = string | number | bigint | boolean | null | undefined | void | Date | {
  readonly [key: string]: PlainData;
} | readonly PlainData[];

/**
 * The type that the receiver gets if a `T` is sent. Plain data keeps its type. An object with `toJSON` arrives as the
 * result of `toJSON`, and any other object arrives as its fields without its methods.
 */
export type Arrived<T> = unknown extends T ? T
  : T extends PlainData ? T
  : T extends ArrayBufferView ? ArrivedParts<T>
  : T extends { toJSON(...key: never): infer Json } ? ArrivedParts<Json>
  : ArrivedParts<T>;

/** Like {@link Arrived}, but without calling `toJSON` on the outermost value. */
export type ArrivedParts<T> = unknown extends T ? T
  : T extends PlainData ? T
  : T extends Uint8Array | ArrayBuffer | DataView ? Uint8Array<ArrayBuffer>
  : T extends ArrayBufferView ? T
  : T extends ReadonlyMap<infer K, infer V> ? Map<Arrived<K>, Arrived<V>>
  : T extends ReadonlySet<infer V> ? Set<Arrived<V>>
  : T extends readonly unknown[] ? { [I in keyof T]: Arrived<T[I]> }
  : { [K in keyof T as T[K] extends (...parameters: never) => unknown ? never : K]: Arrived<T[K]> };
