/**
 * Finds the changes of a schema after which old values are still readable, but need `rewrite`. Queries search the stored JSON,
 * and `update` writes back only what the schema has kept.
 *
 * @module
 */

import { Comparison, hasOtherTag, type JsonSchemaObject, kindOf, propertiesOf } from "./schema_comparison.ts";

/** A part of the old schema, and the part of the new schema that reads its values. */
interface SchemaPair {
  readonly from: unknown;
  readonly to: unknown;
}

/** Most pairs that are looked at, because schemas may come from other processes. */
const MAX_PAIRS = 2_000;

/** Returns a warning for each field that needs a rewrite. */
export function dueRewrites(
  from: JsonSchemaObject,
  to: JsonSchemaObject,
  kind: "bucket" | "table",
): string[] {
  if (JSON.stringify(from) === JSON.stringify(to)) return [];
  const schemas = new Comparison({ side: "stored", from, to });
  const missed = kind === "table" ? missedFields(schemas, { from, to }) : [];
  return [
    ...missed.map((field) =>
      `queries by ${field} may miss or missort old rows. Run rewrite after the deploy`
    ),
    ...lostFields(schemas, { from, to }),
  ];
}

/** Returns each kind of old object, with the new objects of the same tag, and the first of those that accepts it. */
function* objectsOf(schemas: Comparison, pair: SchemaPair): Generator<{
  readonly old: JsonSchemaObject;
  readonly forms: readonly JsonSchemaObject[];
  readonly reader: JsonSchemaObject;
}> {
  const objects = (side: keyof SchemaPair): JsonSchemaObject[] =>
    schemas.membersOf(pair[side], side).filter((member) => kindOf(member) === "object");
  for (const old of objects("from")) {
    const forms = objects("to").filter((form) => !hasOtherTag(old, form));
    const reader = forms.find((form) => schemas.run(old, form).every(({ isDoubt }) => isDoubt)) ?? forms[0];
    if (reader !== undefined) yield { old, forms, reader };
  }
}

function missedFields(schemas: Comparison, root: SchemaPair): string[] {
  const fields: string[] = [];
  for (const { old, forms, reader } of objectsOf(schemas, root)) {
    const { properties, required } = propertiesOf(old);
    for (const form of forms) {
      if (schemas.membersOf(root.from, "from").some((known) => isUnchanged({ from: known, to: form }))) {
        continue;
      }
      // JSON Schema shows no transform, but a union of an old and a new form usually has one.
      const convertsRow = form !== reader || mayConvert(reader);
      for (const [name, to] of Object.entries(propertiesOf(form).properties)) {
        const from = Object.hasOwn(properties, name) ? properties[name] : undefined;
        const getsDefault = from === undefined && "x-default" in Object(to) ||
          hasSearchableDefault(to) && !required.has(name) && !("default" in Object(from));
        const isConverted = from === undefined
          ? convertsRow || mayConvert(to) && propertiesOf(form).required.has(name)
          : isRetyped(schemas, { from, to }, convertsRow);
        if (getsDefault || isConverted) fields.push(name);
      }
    }
  }
  return fields;
}

/** Whether the old values of a field may read as other values. */
function isRetyped(schemas: Comparison, field: SchemaPair, convertsRow: boolean): boolean {
  if (isUnchanged(field)) return false;
  const members = schemas.membersOf(field.to, "to");
  if (mayConvert(field.to) || members.some(mayConvert)) return true;
  if (schemas.run(field.from, field.to).length > 0) return convertsRow;
  const known = [...schemas.membersOf(field.from, "from").map(kindOf), "null", undefined];
  return members.some((member) => !known.includes(kindOf(member)));
}

/** Returns a warning for each field whose data the new schema erases, or may seek under another name. */
function lostFields(schemas: Comparison, root: SchemaPair): string[] {
  const losses: string[] = [];
  const pairs = [{ ...root, path: "value" }];
  const visit = (path: string, from: unknown, to: unknown): void => {
    const isKnown = pairs.some((pair) => pair.from === from && pair.to === to);
    if (!isKnown && pairs.length < MAX_PAIRS && Object.keys(Object(from)).length > 0) {
      pairs.push({ path, from, to });
    }
  };
  for (const { path, from, to } of pairs) {
    const items = (schema: unknown, side: keyof SchemaPair): unknown =>
      schemas.membersOf(schema, side).find((member) => kindOf(member) === "array")?.items;
    visit(`${path}[]`, items(from, "from"), items(to, "to"));
    for (const { old, reader } of objectsOf(schemas, { from, to })) {
      const [before, after] = [propertiesOf(old), propertiesOf(reader)];
      const dropsOthers = after.additional !== false && !after.keepsOthers;
      const added = Object.keys(after.properties).filter((name) => !Object.hasOwn(before.properties, name));
      for (const [name, schema] of Object.entries(before.properties)) {
        if (Object.hasOwn(after.properties, name)) visit(`${path}.${name}`, schema, after.properties[name]);
        else if (dropsOthers) losses.push(`the next update may erase ${path}.${name}`);
        else if (after.keepsOthers && added.length > 0) {
          losses.push(
            `if ${path}.${name} is renamed to ${added.join(" or ")}, old values lack the new field`,
          );
        }
      }
      if (before.keepsOthers && dropsOthers) {
        losses.push(`the next update may erase each unknown field of ${path}`);
      } else visit(`${path}.*`, before.additional, after.additional);
    }
  }
  return losses.map((loss) =>
    `${loss}. To keep its data, write both fields, and run rewrite after the deploy`
  );
}

/** A query takes a missing field for `null`, and finds nothing in an object or an empty list. */
function hasSearchableDefault(schema: unknown): boolean {
  const { default: value = null } = Object(schema);
  return typeof value !== "object" || Array.isArray(value) && value.length > 0;
}

function mayConvert(schema: unknown): boolean {
  return Object(schema)["x-accepts"] !== undefined;
}

function isUnchanged({ from, to }: SchemaPair): boolean {
  return JSON.stringify(from) === JSON.stringify(to);
}
