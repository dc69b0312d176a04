/**
 * The type that a value has after it was encoded and decoded by a codec. `docs/reference/values.md` has the rules.
 *
 * @module
 */

type Scalar = string | number | bigint | boolean | null | undefined | void | Date;

type PlainData = Scalar | {
  readonly [key: string]: PlainData;
} | readonly PlainData[];

/** The names of an array's members besides its items, such as the `count` of a database driver's result. */
type ExtraMembers<T> = Exclude<keyof T, keyof unknown[] | `${number}` | symbol>;

/** An array arrives as its items alone. */
type ArrivedArray<T extends readonly unknown[]> = [ExtraMembers<T>] extends [never]
  ? { [I in keyof T]: Arrived<T[I]> }
  : Arrived<T[number]>[];

/** Plain data in which no array has members besides its items. */
type WithBareArrays<T> = unknown extends T ? T : T extends Scalar ? T
: T extends readonly (infer Item)[]
  ? [ExtraMembers<T>] extends [never]
    ? Item[] extends T ? WithBareArrays<Item>[] : { [I in keyof T]: WithBareArrays<T[I]> }
  : WithBareArrays<Item>[]
: { [K in keyof T]: WithBareArrays<T[K]> };

/** Plain data keeps its type, and so its name, unless one of its arrays loses members. */
type ArrivedPlain<T> = WithBareArrays<T> extends T ? T : WithBareArrays<T>;

/**
 * The type that the receiver gets if a `T` is sent. Plain data keeps its type. An object with `toJSON` arrives as the
 * result of `toJSON`, and any other object arrives as its fields without its methods. An array arrives as its items.
 */
export type Arrived<T> = unknown extends T ? T
  : T extends PlainData ? ArrivedPlain<T>
  : T extends ArrayBufferView ? ArrivedParts<T>
  : T extends { toJSON(...key: never): infer Json } ? ArrivedParts<Json>
  : ArrivedParts<T>;

/** Like {@link Arrived}, but without calling `toJSON` on the outermost value. */
export type ArrivedParts<T> = unknown extends T ? T
  : T extends PlainData ? ArrivedPlain<T>
  : T extends Uint8Array | ArrayBuffer | DataView ? Uint8Array<ArrayBuffer>
  : T extends ArrayBufferView ? T
  : T extends ReadonlyMap<infer K, infer V> ? Map<Arrived<K>, Arrived<V>>
  : T extends ReadonlySet<infer V> ? Set<Arrived<V>>
  : T extends readonly unknown[] ? ArrivedArray<T>
  : { [K in keyof T as T[K] extends (...parameters: never) => unknown ? never : K]: Arrived<T[K]> };
