/**
 * Lets `update` change only what its function has changed. The function sees the schema's view of a value, which lacks
 * unknown fields and has fallbacks in place of invalid ones. So the parts that it has left alone are taken from the
 * stored JSON, and not from its result. A `set` with a revision is treated in the same way, with its value as the result.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { DIGEST_SUFFIX } from "../../store/search.ts";
import { type TakesAlternative, withAlternatives } from "../alternatives.ts";
import { pairItems } from "./list_items.ts";
import {
  isPlainObjectOrArray,
  isRecord,
  isSameValue,
  jsonOfRead,
  type StoredValue,
} from "../stored_value.ts";

/** A part of a value before the update, as JSON values. */
interface OldPart {
  /** The part as it is stored. */
  readonly stored: unknown;
  /** The part as the function has seen it. */
  readonly seen: unknown;
}

/** A part of the function's result. */
interface NewPart {
  /** The part as the function has returned it. */
  readonly returned: unknown;
  /** The part as `set` would store it. */
  readonly written: unknown;
  readonly path: string;
}

/** Options of {@link UnchangedParts.restoreIn}. */
interface RestoreOptions {
  /** The value as the program has passed it. */
  readonly returned: unknown;
  readonly schema: StandardSchemaV1;
  /** Whether a list's item that only resembles a stored one counts as a new item, instead of being refused. */
  readonly takesRebuiltItems: boolean;
}

/** Remembers how a value is stored, and what the function of `update` has seen of it. */
export class UnchangedParts {
  readonly #key: string;
  readonly #root: OldPart;
  /** The objects that the function has received. It may move them within the value, or change them in place. */
  readonly #partsByObject = new Map<unknown, OldPart>();
  /**
   * The key under which a list's item with unknown fields has its {@link OldPart}. A spread copies it, and only that
   * tells a changed copy from a new item with some equal values.
   */
  readonly #originKey = Symbol("stored item");
  #takesRebuiltItems = false;

  /**
   * Returns `undefined` if the schema shows the value as it is stored. Call this before the function runs.
   *
   * @param key The full key, for error messages.
   * @param value `json`: the stored text. `read`: the schema's output, which the function receives.
   */
  static of(key: string, { json, read }: Pick<StoredValue, "json" | "read">): UnchangedParts | undefined {
    const seenJson = jsonOfRead(read);
    if (seenJson === json) return undefined;
    return new UnchangedParts(key, { stored: JSON.parse(json), seen: JSON.parse(seenJson) }, read);
  }

  constructor(key: string, root: OldPart, read: unknown) {
    this.#key = key;
    this.#root = root;
    this.#rememberObjects(read, root);
  }

  /**
   * Returns the row to store: the function's result, with the stored form of each part that it has not changed.
   *
   * @throws {MuonError} `failed_precondition`, if a list's item with unknown fields may be either changed or replaced.
   */
  restoreIn(row: StoredValue, { returned, schema, takesRebuiltItems }: RestoreOptions): Promise<StoredValue> {
    this.#takesRebuiltItems = takesRebuiltItems;
    const result = { returned, written: row.stored, path: "" };
    return withAlternatives(schema, row, (takes) => this.#merge(this.#root, result, takes));
  }

  #rememberObjects(read: unknown, part: OldPart): void {
    if (!isPlainObjectOrArray(read) || !isPlainObjectOrArray(part.seen)) return;
    this.#partsByObject.set(read, part);
    const innerParts = Array.isArray(read) ? itemsOf(part).entries() : fieldsOf(part);
    for (const [name, innerPart] of innerParts) {
      const inner: unknown = read[name];
      this.#rememberObjects(inner, innerPart);
      if (Array.isArray(read) && isRecord(inner) && hasUnknownFields(innerPart)) {
        Reflect.set(inner, this.#originKey, innerPart);
      }
    }
  }

  /** @param atSamePlace The old part at the same place. An object that the function has moved brings its own. */
  #merge(atSamePlace: OldPart | undefined, part: NewPart, takes: TakesAlternative): unknown {
    const old = this.#partsByObject.get(part.returned) ?? atSamePlace;
    const { written, path } = part;
    if (isRecord(written)) {
      if (old?.stored === undefined || isRecord(old.stored)) return this.#mergeFields(old, part, takes);
    }
    if (old?.stored !== undefined && isSameValue(old.seen, written)) {
      if (isSameValue(old.stored, written)) return written;
      const mergedItems = Array.isArray(written) ? this.#mergeItems(old, part, takes) : written;
      // Keep the merged items if they have all that is stored, because they may also have new defaults.
      return contains(mergedItems, old.stored) || !takes(path) ? mergedItems : old.stored;
    }
    return Array.isArray(written) ? this.#mergeItems(old, part, takes) : written;
  }

  #mergeFields(
    old: OldPart | undefined,
    { returned, written, path }: NewPart,
    takes: TakesAlternative,
  ): unknown {
    const oldFields = fieldsOf(old);
    const fields = new Map(Object.entries(Object(written)));
    for (const [name, field] of fields) {
      const part = { returned: Object(returned)[name], written: field, path: `${path}.${name}` };
      fields.set(name, this.#merge(oldFields.get(name), part, takes));
    }
    for (const [name, { stored, seen }] of oldFields) {
      if (seen !== undefined || fields.has(name)) continue;
      // Drop the digest of a unique field that has changed, or the old value would stay taken.
      const source = name.endsWith(DIGEST_SUFFIX) ? name.slice(0, -DIGEST_SUFFIX.length) : undefined;
      if (source !== undefined && !isSameValue(oldFields.get(source)?.seen, Object(written)[source])) {
        continue;
      }
      if (takes(`${path}.${name}`)) fields.set(name, stored);
    }
    return Object.fromEntries(fields);
  }

  #mergeItems(
    old: OldPart | undefined,
    { returned, written, path }: NewPart,
    takes: TakesAlternative,
  ): unknown {
    const items = written as readonly unknown[];
    const givenItems: readonly unknown[] = Array.isArray(returned) ? returned : [];
    // Find each item in the function's list again, because the schema may have sorted or filtered it.
    const returnedItems = pairItems(items, givenItems).map((at, index) => givenItems[at ?? index]);
    const keptParts = returnedItems.map((item): OldPart | undefined =>
      this.#partsByObject.get(item) ?? Object(item)[this.#originKey]
    );
    const keptViews = new Set(keptParts.map((part) => part?.seen));
    const oldItems = itemsOf(old);
    const takenIndexes = new Set([...oldItems.keys()].filter((at) => keptViews.has(oldItems[at]!.seen)));
    const pairs = pairItems(
      items.map((item, index) => keptParts[index] === undefined ? item : undefined),
      oldItems.map(({ seen }) => seen),
      takenIndexes,
    );
    for (const at of pairs) if (at !== undefined) takenIndexes.add(at);
    return items.map((item, index) => {
      let oldItem: OldPart | undefined = keptParts[index] ?? oldItems[pairs[index] ?? -1];
      if (keptParts[index] === undefined) {
        const isInFreePlace = items.length === oldItems.length && !takenIndexes.has(index);
        const lookalike = isInFreePlace && hasOneSameField(oldItems[index]!, item)
          ? oldItems[index]
          : undefined;
        if (onlyResembles(item, oldItem ?? lookalike)) {
          if (!this.#takesRebuiltItems) throw guessError(this.#key, path);
          oldItem = undefined;
        }
      }
      return this.#merge(
        oldItem,
        { returned: returnedItems[index], written: item, path: `${path}[]` },
        takes,
      );
    });
  }
}

/**
 * Whether an item that was built anew differs from an old one that has unknown fields. It may be a change of that item or
 * another item, so nobody knows whether these fields belong to it.
 */
function onlyResembles(item: unknown, old: OldPart | undefined): boolean {
  return old !== undefined && !isSameValue(old.seen, item) && hasUnknownFields(old);
}

function guessError(key: string, path: string): MuonError {
  return new MuonError(
    "failed_precondition",
    `${key} was not updated: an item of value${path} has stored fields that the schema does not know, and ` +
      "may have been changed or replaced. To keep them, change the item in place, or copy it with a spread. To drop " +
      "them, use set",
    { id: "muon.kv" },
  );
}

/** Whether the schema knows only one field of an item, so that a changed item shares no value with it. */
function hasOneSameField({ seen }: OldPart, item: unknown): boolean {
  const names = isRecord(seen) ? Object.keys(seen) : [];
  return names.length === 1 && isRecord(item) && Object.hasOwn(item, names[0]!);
}

/** Whether a part has a stored field, at any depth, that the function has not seen. */
function hasUnknownFields(part: OldPart): boolean {
  if (Array.isArray(part.seen)) return itemsOf(part).some(hasUnknownFields);
  return isRecord(part.seen) &&
    [...fieldsOf(part).values()].some((field) => field.seen === undefined || hasUnknownFields(field));
}

function fieldsOf(part: OldPart | undefined): Map<string, OldPart> {
  const [stored, seen] = [part?.stored, part?.seen].map((value) =>
    new Map(isRecord(value) ? Object.entries(value) : [])
  );
  const names = [...stored!.keys(), ...seen!.keys()];
  return new Map(names.map((name) => [name, { stored: stored!.get(name), seen: seen!.get(name) }]));
}

/** Returns the items that the function has seen, each with its stored item. The schema may have sorted them. */
function itemsOf(part: OldPart | undefined): OldPart[] {
  const [stored, seen] = [part?.stored, part?.seen].map((value): readonly unknown[] =>
    Array.isArray(value) ? value : []
  );
  const pairs = pairItems(seen!, stored!);
  const pairedIndexes = new Set(pairs);
  return seen!.map((item, index) => {
    const isConverted = stored!.length === seen!.length && !pairedIndexes.has(index);
    return { stored: stored![pairs[index] ?? (isConverted ? index : -1)], seen: item };
  });
}

/** Whether a JSON value equals another, except that its objects may have further fields. */
function contains(value: unknown, other: unknown): boolean {
  if (!isPlainObjectOrArray(value) || !isPlainObjectOrArray(other)) return value === other;
  return Array.isArray(value) === Array.isArray(other) &&
    (!Array.isArray(value) || value.length === other.length) &&
    Object.keys(other).every((name) => contains(value[name], other[name]));
}
