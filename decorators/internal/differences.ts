/**
 * Types that say in a few words where two types differ. The compiler's own message prints both types several times, and
 * the cause last.
 *
 * @module
 */

/** The levels that have been entered. The search ends at a fixed depth, because a type may contain itself. */
type Levels = readonly unknown[];
type IsDeep<L extends Levels> = L["length"] extends 6 ? true : false;

/** What is sent as one value, so that its members are no fields. */
type Whole =
  | string
  | number
  | boolean
  | bigint
  | Date
  | ArrayBufferView
  | ReadonlyMap<unknown, unknown>
  | ReadonlySet<unknown>
  | ((...parameters: never) => unknown);

/** The members of a union that have fields. */
type ObjectsOf<T> = T extends Whole | readonly unknown[] ? never : T extends object ? T : never;
type ItemOf<T> = T extends readonly (infer Item)[] ? Item : never;
type KeyOf<T> = T extends unknown ? keyof T : never;
type FieldOf<T, K> = T extends unknown ? K extends keyof T ? T[K] : never : never;
type Or<Text, Fallback> = [Text] extends [never] ? Fallback : Text;

/**
 * Says why a value of the type `Have` is no `Want`, with one text for each wrong field; `never` if it is one. `Path`
 * names the value, and `Missing` is the text for a field that it lacks.
 */
export type Difference<Have, Want, Path extends string, Missing extends string, L extends Levels = []> =
  [Have] extends [Want] ? never
    : [Have] extends [void] ? `${Path} ${Missing}`
    : [Extract<Have, undefined>] extends [Want] ? [Extract<Have, null>] extends [Want] ? Or<
          IsDeep<L> extends true ? never : InnerDifference<Have, Want, Path, Missing, [...L, 0]>,
          `${Path} has the wrong type`
        >
      : `${Path} may be null`
    : `${Path} may be undefined`;

type InnerDifference<Have, Want, Path extends string, Missing extends string, L extends Levels> = Have extends
  Want ? never
  : Have extends readonly (infer Item)[] ? [ItemOf<Want>] extends [never] ? never
    : Item[] extends Want ? `${Path} is readonly, and the schema's list is not`
    : Difference<Item, ItemOf<Want>, `${Path}[]`, Missing, L>
  : Have extends Whole
    ? [Path, string, Or<Extract<Want, string>, 0>] extends [`result${string}`, Have, string]
      ? `${Path} is any string, and not one of the schema's: declare the return type`
    : never
  : FieldDifference<Have, Only<Tagged<ObjectsOf<Want>, Have>, ObjectsOf<Want>>, Path, Missing, L>;

type FieldDifference<Have, Want, Path extends string, Missing extends string, L extends Levels> = Want extends
  unknown
  ? string extends keyof Want
    ? Difference<Have[keyof Have], Want[string & keyof Want], `${Path}.*`, Missing, L>
  : {
    [K in keyof Want & string]: K extends keyof Have
      ? Difference<Have[K], Want[K], `${Path}.${K}`, Missing, L>
      : Record<never, never> extends Pick<Want, K> ? never
      : `${Path}.${K} ${Missing}`;
  }[keyof Want & string]
  : never;

/** The members of a union whose literal texts, such as a `type`, do not contradict `Have`. */
type Tagged<Want, Have> = Want extends unknown ? [
    {
      [K in keyof Want & keyof Have]-?: [Want[K], Have[K]] extends [string, string]
        ? [Want[K] & Have[K]] extends [never] ? K : never
        : never;
    }[keyof Want & keyof Have],
  ] extends [never] ? Want
  : never
  : never;

/** The first of two types that is no union; `never` if both are, because no member is then known to be meant. */
type Only<First, Second> = Or<Single<First>, Single<Second>>;
type Single<T, All = T> = T extends unknown ? [All] extends [T] ? T : never : never;

/**
 * The paths of the fields that a value of the type `Have` has, and that a schema with the type `Schema` would drop. In
 * a union of schemas, a field of any member counts. Below the top level, a field that may be absent anyway passes.
 */
export type DroppedFields<Have, Schema, Path extends string, L extends Levels = []> = IsDeep<L> extends true
  ? never
  : Have extends Whole | undefined | null ? never
  : Have extends readonly (infer Item)[] ? DroppedWithin<Item, ItemOf<Schema>, `${Path}[]`, L>
  : [KeyOf<ObjectsOf<Schema>>] extends [never] ? never
  // A record keeps every key.
  : string extends KeyOf<ObjectsOf<Schema>>
    ? DroppedWithin<Have[keyof Have], FieldOf<ObjectsOf<Schema>, string>, `${Path}.*`, L>
  : {
    [K in keyof Have & string]: K extends KeyOf<ObjectsOf<Schema>>
      ? DroppedWithin<Have[K], FieldOf<ObjectsOf<Schema>, K>, `${Path}.${K}`, L>
      : `${Path}.${K}`;
  }[keyof Have & string];

type DroppedWithin<Have, Schema, Path extends string, L extends Levels> = [Schema] extends [Have] ? never
  : DroppedFields<Have, Schema, Path, [...L, 0]>;
