/**
 * The type of a value after the codec. `docs/reference/values.md` has the rules.
 *
 * @module
 */

type Kept = string | number | bigint | boolean | null | undefined | void | Date | {
  readonly [key: string]: Kept;
} | readonly Kept[];

/** What arrives if a `T` is sent: plain data as it is, else what `toJSON` returns, else the fields without the methods. */
export type Arrived<T> = unknown extends T ? T
  : T extends Kept ? T
  : T extends ArrayBufferView ? ArrivedParts<T>
  : T extends { toJSON(...key: never): infer Json } ? ArrivedParts<Json>
  : ArrivedParts<T>;

/** The same without a call of `toJSON` on the value itself. */
export type ArrivedParts<T> = unknown extends T ? T
  : T extends Kept ? T
  : T extends Uint8Array | ArrayBuffer | DataView ? Uint8Array<ArrayBuffer>
  : T extends ArrayBufferView ? T
  : T extends ReadonlyMap<infer K, infer V> ? Map<Arrived<K>, Arrived<V>>
  : T extends ReadonlySet<infer V> ? Set<Arrived<V>>
  : T extends readonly unknown[] ? { [I in keyof T]: Arrived<T[I]> }
  : { [K in keyof T as T[K] extends (...parameters: never) => unknown ? never : K]: Arrived<T[K]> };
