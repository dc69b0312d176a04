/**
 * Computes the value that `rewrite` stores: the stored JSON, plus the parts that the schema adds or converts. A part is
 * included only if the value still parses to the same result afterwards, so that no transform is applied twice.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { decodedJson, StoredValueValidator } from "../../runtime/model/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { isPlainObjectOrArray, isSameValue, type StoredValue } from "../kv/stored_value.ts";
import { comparisonTextOf } from "./row_values.ts";

/**
 * A part of a value that the schema parses to something other than what is stored. All items of a list have the same
 * path.
 */
interface ChangedPart {
  readonly path: string;
  /** How the part differs. `lossy` means that storing the parsed part would remove a field. */
  readonly kind: "added" | "converted" | "lossy";
}

type PartFilter = (part: ChangedPart) => boolean;

/**
 * Returns a stored value with the schema's defaults and conversions applied. All fields that the value had are
 * retained.
 *
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema, or its conversion would remove a field.
 */
export async function upgradeStoredValue(
  schema: StandardSchemaV1,
  json: string,
  key: string,
): Promise<StoredValue> {
  const validator = new StoredValueValidator(schema, `value of ${key}`);
  // Parse the JSON again for each call, because a schema may modify its input.
  const parse = (text: string): unknown =>
    typeOf(schema)?.restore?.(JSON.parse(text)) ?? validator.validate(decodedJson(text));
  const parsedValue = await parse(json);
  const parsesToSameValue = async (text: string): Promise<boolean> => {
    try {
      return isSameValue(
        await parse(text),
        parsedValue,
        (a, b) => comparisonTextOf(a) === comparisonTextOf(b),
      );
    } catch {
      return false;
    }
  };
  let bestValue: StoredValue = { json, stored: JSON.parse(json), read: parsedValue, isInput: true };
  const tryStoreParts = async (selects: PartFilter): Promise<void> => {
    const changedValue = withParsedParts(bestValue.stored, parsedValue, {
      chooses: (part) => part.kind !== "lossy" && selects(part),
    });
    if (changedValue === bestValue.stored) return;
    const text = JSON.stringify(changedValue);
    if (await parsesToSameValue(text)) bestValue = { ...bestValue, json: text, stored: JSON.parse(text) };
  };
  await tryStoreParts(() => true);
  if (isSameValue(bestValue.stored, parsedValue)) return { ...bestValue, isInput: false };
  // Try all added parts at once, because random defaults parse to the same result only if all of them are stored
  // together.
  await tryStoreParts(({ kind }) => kind === "added");
  for (const path of changedPaths(bestValue)) await tryStoreParts((part) => part.path === path);
  const [path] = changedPaths(bestValue);
  if (
    path === undefined || !isStorable(parsedValue) || !await parsesToSameValue(JSON.stringify(parsedValue))
  ) return bestValue;
  const message =
    `To store value${path} of ${key} could remove or misplace a field: pass rewrite a function that converts it`;
  throw new MuonError("invalid_argument", message, { id: "muon.kv" });
}

function changedPaths({ stored, read: parsedValue }: StoredValue): ReadonlySet<string> {
  const paths = new Set<string>();
  withParsedParts(stored, parsedValue, { chooses: ({ path }) => (paths.add(path), false) });
  return paths;
}

/**
 * Returns a stored value in which the selected parts are replaced by their parsed values. Returns the same object if
 * nothing is replaced.
 */
function withParsedParts(
  stored: unknown,
  parsedValue: unknown,
  { chooses: selects, path = "", isLossy = false }: {
    readonly chooses: PartFilter;
    readonly path?: string;
    readonly isLossy?: boolean;
  },
): unknown {
  if (stored === parsedValue) return stored;
  if (Array.isArray(stored) && Array.isArray(parsedValue) && stored.length === parsedValue.length) {
    // If the schema drops a field of any item, treat all conversions in the list as lossy. The schema may have sorted
    // the items, so unknown fields could end up in the wrong item.
    const itemOptions = {
      chooses: selects,
      path: `${path}[]`,
      isLossy: isLossy || losesField(stored, parsedValue),
    };
    const items = stored.map((item, index) => withParsedParts(item, parsedValue[index], itemOptions));
    return items.every((item, index) => item === stored[index]) ? stored : items;
  }
  if (isRecord(stored) && isRecord(parsedValue)) {
    let result = stored;
    for (const name of Object.keys(parsedValue)) {
      const storedField = Object.hasOwn(stored, name) ? stored[name] : undefined;
      // Never store `$typeName`: it would suggest that a stored protobuf message has all its fields.
      if (storedField === parsedValue[name] || name === "$typeName") continue;
      const part = withParsedParts(storedField, parsedValue[name], {
        chooses: selects,
        path: `${path}.${name}`,
        isLossy,
      });
      if (part !== storedField) result = { ...result, [name]: part };
    }
    return result;
  }
  if (!isStorable(parsedValue) || parsedValue instanceof Date && parsedValue.toJSON() === stored) {
    return stored;
  }
  const kind = stored === undefined
    ? "added"
    : isLossy || losesField(stored, parsedValue)
    ? "lossy"
    : "converted";
  return selects({ path, kind }) ? parsedValue : stored;
}

function losesField(stored: unknown, parsedValue: unknown): boolean {
  return isPlainObjectOrArray(stored) &&
    Object.entries(stored).some(([name, part]) =>
      isRecord(stored) && Object(parsedValue)[name] === undefined ||
      losesField(part, Object(parsedValue)[name])
    );
}

/**
 * Whether a value consists only of plain JSON data and valid dates. Other class instances are not stored, because their
 * JSON may omit their state, as the JSON of a secret does.
 */
function isStorable(value: unknown): boolean {
  if (isPlainObjectOrArray(value)) {
    return Object.values(value).every((part) => part === undefined || isStorable(part));
  }
  return value === null || typeof value === "string" || typeof value === "boolean" ||
    Number.isFinite(value instanceof Date ? value.getTime() : value);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return isPlainObjectOrArray(value) && !Array.isArray(value);
}
