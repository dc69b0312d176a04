/**
 * Works out what `rewrite` stores: the stored JSON, with the parts that the schema adds or converts. A part is taken only if the
 * value then still reads the same, so no transform is applied twice.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { decodedJson, StoredForms } from "../../runtime/model/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { isContainer, isSame, type StoredValue } from "../kv/stored_value.ts";
import { viewOf } from "./row_values.ts";

/** A part that reads otherwise than it is stored. All items of a list have the same path. */
interface ChangedPart {
  readonly path: string;
  /** `lossy`: storing the part would remove a field. */
  readonly kind: "added" | "converted" | "lossy";
}

type Choice = (part: ChangedPart) => boolean;

/**
 * Returns a value with its defaults and conversions, and with all fields that it had.
 *
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema, or its conversion would remove a field.
 */
export async function currentForm(schema: StandardSchemaV1, json: string, key: string): Promise<StoredValue> {
  const forms = new StoredForms(schema, `value of ${key}`);
  // A schema may change its input, so each call gets a copy.
  const parse = (text: string): unknown =>
    typeOf(schema)?.restore?.(JSON.parse(text)) ?? forms.validate(decodedJson(text));
  const read = await parse(json);
  const readsTheSame = async (text: string): Promise<boolean> => {
    try {
      return isSame(await parse(text), read, (a, b) => viewOf(a) === viewOf(b));
    } catch {
      return false;
    }
  };
  let best: StoredValue = { json, stored: JSON.parse(json), read, isInput: true };
  const take = async (chooses: Choice): Promise<void> => {
    const changed = withParts(best.stored, read, {
      chooses: (part) => part.kind !== "lossy" && chooses(part),
    });
    if (changed === best.stored) return;
    const text = JSON.stringify(changed);
    if (await readsTheSame(text)) best = { ...best, json: text, stored: JSON.parse(text) };
  };
  await take(() => true);
  if (isSame(best.stored, read)) return { ...best, isInput: false };
  // Random defaults read the same only if all are stored together.
  await take(({ kind }) => kind === "added");
  for (const path of changedPaths(best)) await take((part) => part.path === path);
  const [path] = changedPaths(best);
  if (path === undefined || !isStorable(read) || !await readsTheSame(JSON.stringify(read))) return best;
  const message =
    `To store value${path} of ${key} could remove or misplace a field: pass rewrite a function that converts it`;
  throw new MuonError("invalid_argument", message, { id: "muon.kv" });
}

function changedPaths({ stored, read }: StoredValue): ReadonlySet<string> {
  const paths = new Set<string>();
  withParts(stored, read, { chooses: ({ path }) => (paths.add(path), false) });
  return paths;
}

/** Returns a stored value with the chosen parts of what is read; the same object if there are none. */
function withParts(
  stored: unknown,
  read: unknown,
  { chooses, path = "", isLossy = false }: {
    readonly chooses: Choice;
    readonly path?: string;
    readonly isLossy?: boolean;
  },
): unknown {
  if (stored === read) return stored;
  if (Array.isArray(stored) && Array.isArray(read) && stored.length === read.length) {
    // The schema may have sorted the items, and their unknown fields would then end up in other items.
    const inList = { chooses, path: `${path}[]`, isLossy: isLossy || losesField(stored, read) };
    const items = stored.map((item, at) => withParts(item, read[at], inList));
    return items.every((item, at) => item === stored[at]) ? stored : items;
  }
  if (isRecord(stored) && isRecord(read)) {
    let result = stored;
    for (const name of Object.keys(read)) {
      const old = Object.hasOwn(stored, name) ? stored[name] : undefined;
      // With `$typeName`, earlier releases would take a protobuf message for complete.
      if (old === read[name] || name === "$typeName") continue;
      const part = withParts(old, read[name], { chooses, path: `${path}.${name}`, isLossy });
      if (part !== old) result = { ...result, [name]: part };
    }
    return result;
  }
  if (!isStorable(read) || read instanceof Date && read.toJSON() === stored) return stored;
  const kind = stored === undefined ? "added" : isLossy || losesField(stored, read) ? "lossy" : "converted";
  return chooses({ path, kind }) ? read : stored;
}

function losesField(stored: unknown, read: unknown): boolean {
  return isContainer(stored) &&
    Object.entries(stored).some(([name, part]) =>
      isRecord(stored) && Object(read)[name] === undefined || losesField(part, Object(read)[name])
    );
}

/** The JSON of any other instance may lack its state, as that of a secret does. */
function isStorable(value: unknown): boolean {
  if (isContainer(value)) return Object.values(value).every((part) => part === undefined || isStorable(part));
  return value === null || typeof value === "string" || typeof value === "boolean" ||
    Number.isFinite(value instanceof Date ? value.getTime() : value);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return isContainer(value) && !Array.isArray(value);
}
