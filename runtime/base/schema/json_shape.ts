/**
 * Describes what a JSON Schema allows at each position in a value. This is needed for formats that have fewer types
 * than the method: a URL query has only strings, and JSON has no bytes.
 *
 * @module
 */

import { isObject } from "../model/record/record.ts";

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** Names of the fields of an object that stands for a file. */
export interface FileFields {
  /** The name of the field with the file's content. */
  readonly data: string;
  /** The name of the field with the file's name, if the object has such a field. */
  readonly name: string | undefined;
  /** The name of the field with the file's media type, if the object has such a field. */
  readonly type: string | undefined;
}

/**
 * A whole JSON Schema, and the shapes that were created for it. Positions with the same subschemas share a shape, so a
 * recursive schema has a finite number of shapes.
 */
interface SchemaDocument {
  readonly root: Schema;
  readonly ids: Map<Schema, number>;
  readonly shapes: Map<string, Shape>;
}

const ANY_VALUE_SCHEMA: Schema = {};
const COMBINATOR_KEYWORDS = ["anyOf", "oneOf", "allOf"];
const rootShapeCache = new WeakMap<Schema, Shape>();

/** What a schema allows at one position in a value, such as a field or an item. */
export class Shape {
  /** The subschemas that apply at this position: unions and intersections are flattened, and references are resolved. */
  readonly members: readonly Schema[];
  /** The types that the members allow: JSON types, and `Date`, `bigint` and `Uint8Array`. */
  readonly types: ReadonlySet<string>;
  /** Whether any type is possible, because a member does not restrict the type. */
  readonly isAny: boolean;
  readonly #document: SchemaDocument;
  #fields: ReadonlyMap<string, Shape> | undefined;
  #nestedShapeCache: { readonly others: Shape | undefined; readonly items: Shape | undefined } | undefined;
  #tags: readonly string[] | undefined;
  readonly #containsCache = new Map<unknown, boolean>();
  readonly #fieldsContainingCache = new Map<unknown, readonly string[]>();
  readonly #partCache = new Map<string | number, Shape>();

  private constructor(members: readonly Schema[], document: SchemaDocument) {
    this.members = members;
    this.#document = document;
    this.types = new Set(members.flatMap(typesOf));
    this.isAny = members.length === 0 || members.some((member) => typesOf(member).length === 0);
  }

  /**
   * The shape that allows any value. It is a getter, because in the built package a static field would be set before
   * the class is complete.
   */
  static get ANY(): Shape {
    return Shape.of(ANY_VALUE_SCHEMA);
  }

  /** Returns the shape of a whole schema. */
  static of(root: Schema): Shape {
    let shape = rootShapeCache.get(root);
    if (shape === undefined) {
      shape = Shape.#fromSchemas([root], { root, ids: new Map(), shapes: new Map() });
      rootShapeCache.set(root, shape);
    }
    return shape;
  }

  static #fromSchemas(schemas: readonly unknown[], document: SchemaDocument): Shape {
    return Shape.#fromMembers(membersOf(schemas, document.root), document);
  }

  static #fromMembers(members: readonly Schema[], document: SchemaDocument): Shape {
    const { ids, shapes } = document;
    const key = members.map((subschema) => ids.get(subschema) ?? ids.set(subschema, ids.size).get(subschema))
      .join();
    if (!shapes.has(key)) shapes.set(key, new Shape(members, document));
    return shapes.get(key)!;
  }

  /** Whether protobuf's rules for JSON apply. Schema libraries write `$schema`; the schemas of messages have none. */
  get isProtobuf(): boolean {
    return this.#document.root.$schema === undefined;
  }

  /** The shapes of the fields that the object members declare, by name. */
  get fields(): ReadonlyMap<string, Shape> {
    if (this.#fields === undefined) {
      const entriesOfMembers = this.members.flatMap(({ properties }) =>
        isObject(properties) ? Object.entries(properties) : []
      );
      this.#fields = new Map(Array.from(
        Map.groupBy(entriesOfMembers, ([name]) => name),
        ([name, entries]) => [name, Shape.#fromSchemas(entries.map(([, schema]) => schema), this.#document)],
      ));
    }
    return this.#fields;
  }

  /** The names of the discriminator fields of a union: the fields for which several members list literal values. */
  get tags(): readonly string[] {
    return this.#tags ??= this.members.length < 2
      ? []
      : [...this.fields.keys()].filter((name) =>
        this.members.filter((member) => constantsOf(member, name) !== undefined).length > 1
      );
  }

  /**
   * Returns the shape without the union members that an object's discriminator fields rule out. A discriminator value
   * that matches no member is ignored.
   */
  narrowed(object: unknown): Shape {
    if (this.tags.length === 0 || !isObject(object)) return this;
    let { members } = this;
    for (const name of this.tags) {
      const tagValue = object[name];
      if (tagValue === undefined || typeof tagValue === "object" && tagValue !== null) continue;
      const membersWithTag = (test: (value: unknown) => boolean) =>
        members.filter((member) => constantsOf(member, name)?.some(test));
      let matchingMembers = membersWithTag((value) => value === tagValue);
      // Compare as strings, too, because in a URL query `1` may stand for the number or the string.
      if (matchingMembers.length === 0) {
        matchingMembers = membersWithTag((value) => String(value) === String(tagValue));
      }
      if (matchingMembers.length === 0) continue;
      members = members.filter((member) =>
        matchingMembers.includes(member) || constantsOf(member, name) === undefined
      );
    }
    return Shape.#fromMembers(members, this.#document);
  }

  /** Returns the declared name of a field: protobuf also reads `user_id` for `userId`. */
  nameOf(name: string): string {
    if (!this.isProtobuf || !name.includes("_") || this.fields.has(name)) return name;
    const camelCaseName = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    return this.fields.has(camelCaseName) ? camelCaseName : name;
  }

  /** Returns the shape of a declared field. */
  field(name: string): Shape | undefined {
    return this.fields.get(this.nameOf(name));
  }

  /** The shape of the fields that are not declared by name, such as the values of a record. */
  get others(): Shape | undefined {
    return this.#nestedShapes().others;
  }

  /** The shape of the items, if this is an array. */
  get items(): Shape | undefined {
    return this.#nestedShapes().items;
  }

  /** Returns the shape of the item at an index. The index matters only in a tuple. */
  item(index: number): Shape {
    const tupleSchema = this.members.find(({ prefixItems }) => Array.isArray(prefixItems));
    const itemSchema = (tupleSchema?.prefixItems as readonly unknown[] | undefined)?.[index];
    return itemSchema === undefined
      ? this.items ?? Shape.ANY
      : Shape.#fromSchemas([itemSchema], this.#document);
  }

  /**
   * Returns the shape of everything that any member allows in a field or an item, including members that do not declare
   * the field.
   */
  part(key: string | number): Shape {
    let shape = this.#partCache.get(key);
    if (shape !== undefined) return shape;
    const partSchemas = this.members.map((member) => partSchemaOf(member, key));
    shape = Shape.#fromSchemas(this.members.length === 0 ? [ANY_VALUE_SCHEMA] : partSchemas, this.#document);
    // Cache only declared fields: other keys come from values, so their number is unlimited.
    if (typeof key === "string" && this.fields.has(key)) this.#partCache.set(key, shape);
    return shape;
  }

  /** Whether this position holds bytes, which are base64 in JSON. */
  get isBytes(): boolean {
    return this.types.has("Uint8Array") ||
      this.members.some((subschema) => subschema.contentEncoding === "base64");
  }

  /** Whether this position, or any position nested in it, holds bytes. */
  get hasBytes(): boolean {
    return this.contains(isBytes);
  }

  /**
   * The names of the file's fields, if this shape is a file. A file is an object with exactly one field of bytes, or
   * with a string field `data`.
   */
  get file(): FileFields | undefined {
    const { fields } = this;
    const bytes = [...fields].filter(([, field]) => field.isBytes).map(([name]) => name);
    const dataFieldName = bytes.length === 0 && fields.get("data")?.types.has("string") ? "data" : bytes[0];
    if (dataFieldName === undefined || bytes.length > 1) return undefined;
    const findFirstDeclaredField = (...names: readonly string[]) => names.find((name) => fields.has(name));
    return {
      data: dataFieldName,
      name: findFirstDeclaredField("filename", "fileName", "name"),
      type: findFirstDeclaredField("contentType", "type"),
    };
  }

  /** Whether this shape, or any shape nested in it, passes a test. The result is cached for each test function. */
  contains(test: (shape: Shape) => boolean): boolean {
    let isContained = this.#containsCache.get(test);
    if (isContained === undefined) {
      const reachableShapes = new Set<Shape>([this]);
      for (const shape of reachableShapes) {
        const tupleItemShapes = shape.#subschemasAt("prefixItems").flat().map((subschema) =>
          Shape.#fromSchemas([subschema], this.#document)
        );
        const memberShapes = shape.tags.length === 0
          ? []
          : shape.members.map((subschema) => Shape.#fromMembers([subschema], this.#document));
        for (
          const innerShape of [
            ...shape.fields.values(),
            ...tupleItemShapes,
            ...memberShapes,
            shape.others,
            shape.items,
          ]
        ) {
          if (innerShape !== undefined) reachableShapes.add(innerShape);
        }
      }
      this.#containsCache.set(test, isContained = [...reachableShapes].some(test));
    }
    return isContained;
  }

  /** Returns an object's own keys, without those whose shapes are known not to {@link Shape.contains | contain} a match. */
  keysContaining(test: (shape: Shape) => boolean, object: object): readonly string[] {
    if (this.isProtobuf || this.others?.contains(test)) return Object.keys(object);
    let names = this.#fieldsContainingCache.get(test);
    if (names === undefined) {
      names = [...this.fields].filter(([, field]) => field.contains(test)).map(([name]) => name);
      this.#fieldsContainingCache.set(test, names);
    }
    return names.filter((name) => Object.hasOwn(object, name));
  }

  #subschemasAt(keyword: string): readonly unknown[] {
    return this.members.map((member) => member[keyword]).filter((subschema) => typeof subschema === "object");
  }

  #nestedShapes(): { readonly others: Shape | undefined; readonly items: Shape | undefined } {
    const shapeOf = (schemas: readonly unknown[]) =>
      schemas.length === 0 ? undefined : Shape.#fromSchemas(schemas, this.#document);
    return this.#nestedShapeCache ??= {
      others: shapeOf(this.#subschemasAt("additionalProperties")),
      items: shapeOf(this.#subschemasAt("items")),
    };
  }
}

/** Returns the types that a subschema allows, or an empty list if it does not restrict the type. */
export function typesOf(member: Schema): readonly string[] {
  const declaredType = member.type ?? member["x-type"] ??
    (member.properties === undefined ? undefined : "object");
  if (declaredType !== undefined) {
    return Array.isArray(declaredType) ? declaredType : [declaredType as string];
  }
  return valuesOf(member)?.map((value) => value === null ? "null" : typeof value) ?? [];
}

/** Returns the values that a subschema lists with `const` or `enum`, if it has either. */
export function valuesOf(member: Schema): readonly unknown[] | undefined {
  return "const" in member ? [member.const] : Array.isArray(member.enum) ? member.enum : undefined;
}

function constantsOf({ properties }: Schema, name: string): readonly unknown[] | undefined {
  const field = isObject(properties) ? properties[name] : undefined;
  // Ignore a field with a fallback, because it accepts any value.
  return isObject(field) && field["x-caught"] !== true ? valuesOf(field) : undefined;
}

/**
 * Returns the schema of a field or an item of a member, or `false` if the member rejects or removes that part. An
 * object with declared fields keeps other fields only if its schema says so.
 */
function partSchemaOf(member: Schema, key: string | number): unknown {
  const types = typesOf(member);
  if (types.length === 0) return ANY_VALUE_SCHEMA;
  if (!types.includes(typeof key === "number" ? "array" : "object")) return false;
  const { prefixItems, items, properties, patternProperties, additionalProperties } = member;
  if (typeof key === "number") return Object(prefixItems)[key] ?? items ?? prefixItems === undefined;
  if (isObject(properties) && Object.hasOwn(properties, key)) return properties[key];
  return patternProperties !== undefined || (additionalProperties ?? properties === undefined);
}

function isBytes(shape: Shape): boolean {
  return shape.isBytes;
}

function membersOf(schemas: readonly unknown[], root: Schema): readonly Schema[] {
  const seenSchemas = new Set<unknown>();
  const collectMembers = (schema: unknown): readonly Schema[] => {
    if (!isObject(schema)) return schema === false ? [] : [ANY_VALUE_SCHEMA];
    if (seenSchemas.has(schema)) return [];
    seenSchemas.add(schema);
    const subschemas = COMBINATOR_KEYWORDS.flatMap((name) => Array.isArray(schema[name]) ? schema[name] : []);
    if (typeof schema.$ref === "string") subschemas.push(resolveReference(schema.$ref, root));
    return [
      ...subschemas.length === 0 || typesOf(schema).length > 0 ? [schema] : [],
      ...subschemas.flatMap(collectMembers),
    ];
  };
  return schemas.flatMap(collectMembers);
}

function resolveReference(reference: string, root: Schema): unknown {
  let target: unknown = root;
  for (const part of reference.split("/").slice(1)) {
    const key = part.replaceAll("~1", "/").replaceAll("~0", "~");
    target = isObject(target) && Object.hasOwn(target, key) ? target[key] : undefined;
  }
  return target;
}
