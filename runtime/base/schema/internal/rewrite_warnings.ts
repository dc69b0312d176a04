/**
 * Finds the schema changes after which old values are still readable, but need `rewrite`. Queries search
 * the stored JSON, and a renamed field stays stored under its old name.
 *
 * @module
 */

import {
  hasOtherTag,
  type JsonSchemaObject,
  kindOf,
  propertiesOf,
  SchemaComparison,
} from "./schema_comparison.ts";

/** A part of the old schema, and the part of the new schema that reads its values. */
interface SchemaPair {
  readonly from: unknown;
  readonly to: unknown;
}

/**
 * The maximum number of schema pairs that are examined. The work is limited because schemas may come from other
 * processes.
 */
const MAX_PAIRS = 2_000;

/** Returns a warning for each field that needs a rewrite. */
export function rewriteWarningsOf(
  from: JsonSchemaObject,
  to: JsonSchemaObject,
  kind: "bucket" | "table",
): string[] {
  if (JSON.stringify(from) === JSON.stringify(to)) return [];
  const comparison = new SchemaComparison({ side: "stored", from, to });
  const missedFields = kind === "table" ? fieldsMissedByQueries(comparison, { from, to }) : [];
  return [
    ...missedFields.map((field) =>
      `queries by ${field} may miss or missort old rows. Run rewrite after the deploy`
    ),
    ...renamedFields(comparison, { from, to }),
  ];
}

/**
 * Yields each object type of the old schema, together with the new object types that have the same tag (`forms`), and
 * the first of these that accepts the old type (`reader`).
 */
function* matchObjectTypes(comparison: SchemaComparison, pair: SchemaPair): Generator<{
  readonly old: JsonSchemaObject;
  readonly forms: readonly JsonSchemaObject[];
  readonly reader: JsonSchemaObject;
}> {
  const objectTypesOf = (side: keyof SchemaPair): JsonSchemaObject[] =>
    comparison.membersOf(pair[side], side).filter((member) => kindOf(member) === "object");
  for (const oldType of objectTypesOf("from")) {
    const newTypes = objectTypesOf("to").filter((newType) => !hasOtherTag(oldType, newType));
    const reader = newTypes.find((newType) =>
      comparison.run(oldType, newType).every(({ isUncertain: isDoubt }) =>
        isDoubt
      )
    ) ??
      newTypes[0];
    if (reader !== undefined) yield { old: oldType, forms: newTypes, reader };
  }
}

function fieldsMissedByQueries(comparison: SchemaComparison, root: SchemaPair): string[] {
  const fields: string[] = [];
  for (const { old, forms, reader } of matchObjectTypes(comparison, root)) {
    const { properties } = propertiesOf(old);
    for (const newType of forms) {
      if (
        comparison.membersOf(root.from, "from").some((oldType) => isUnchanged({ from: oldType, to: newType }))
      ) {
        continue;
      }
      // Assume that the row is converted if it is read by another member of the union. JSON Schema does not show
      // transforms, but a union of an old and a new format usually has one.
      const convertsRow = newType !== reader || mayConvert(reader);
      for (const [name, to] of Object.entries(propertiesOf(newType).properties)) {
        const from = Object.hasOwn(properties, name) ? properties[name] : undefined;
        if (from === undefined ? convertsRow : isRetyped(comparison, { from, to }, convertsRow)) {
          fields.push(name);
        }
      }
    }
  }
  return fields;
}

/** Whether the new schema may convert the old values of a field, so that a read returns another value than is stored. */
function isRetyped(comparison: SchemaComparison, field: SchemaPair, convertsRow: boolean): boolean {
  if (isUnchanged(field)) return false;
  const newUnionMembers = comparison.membersOf(field.to, "to");
  if (mayConvert(field.to) || newUnionMembers.some(mayConvert)) return true;
  if (comparison.run(field.from, field.to).length > 0) return convertsRow;
  const oldKinds = [...comparison.membersOf(field.from, "from").map(kindOf), "null", undefined];
  return newUnionMembers.some((member) => !oldKinds.includes(kindOf(member)));
}

/** Returns a warning for each field whose data the new schema may look for under another name. */
function renamedFields(comparison: SchemaComparison, root: SchemaPair): string[] {
  const renameWarnings: string[] = [];
  const schemaPairs = [{ ...root, path: "value" }];
  const enqueuePair = (path: string, from: unknown, to: unknown): void => {
    const isVisited = schemaPairs.some((pair) => pair.from === from && pair.to === to);
    if (!isVisited && schemaPairs.length < MAX_PAIRS && Object.keys(Object(from)).length > 0) {
      schemaPairs.push({ path, from, to });
    }
  };
  for (const { path, from, to } of schemaPairs) {
    const itemSchemaOf = (schema: unknown, side: keyof SchemaPair): unknown =>
      comparison.membersOf(schema, side).find((member) => kindOf(member) === "array")?.items;
    enqueuePair(`${path}[]`, itemSchemaOf(from, "from"), itemSchemaOf(to, "to"));
    for (const { old, reader } of matchObjectTypes(comparison, { from, to })) {
      const [oldProperties, newProperties] = [propertiesOf(old), propertiesOf(reader)];
      const addedNames = Object.keys(newProperties.properties).filter((name) =>
        !Object.hasOwn(oldProperties.properties, name)
      );
      for (const [name, schema] of Object.entries(oldProperties.properties)) {
        if (Object.hasOwn(newProperties.properties, name)) {
          enqueuePair(`${path}.${name}`, schema, newProperties.properties[name]);
        } else if (newProperties.additional !== false && addedNames.length > 0) {
          renameWarnings.push(
            `if ${path}.${name} is renamed to ${addedNames.join(" or ")}, old values lack the new field`,
          );
        }
      }
      enqueuePair(`${path}.*`, oldProperties.additional, newProperties.additional);
    }
  }
  return renameWarnings.map((warning) =>
    `${warning}. To keep its data, write both fields, and run rewrite after the deploy`
  );
}

function mayConvert(schema: unknown): boolean {
  return Object(schema)["x-accepts"] !== undefined;
}

function isUnchanged({ from, to }: SchemaPair): boolean {
  return JSON.stringify(from) === JSON.stringify(to);
}
