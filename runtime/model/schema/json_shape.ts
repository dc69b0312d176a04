/**
 * Says what a JSON Schema allows at each place of a value, for formats that have fewer types than the method: a query
 * has only texts, and JSON has no bytes.
 *
 * @module
 */

import { isObject } from "../record/record.ts";

/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

/** Names of the fields of an object that stands for a file. */
export interface FileFields {
  /** Its content. */
  readonly data: string;
  /** Its name, if the object has one. */
  readonly name: string | undefined;
  /** Its media type, if the object has one. */
  readonly type: string | undefined;
}

/** One JSON Schema. Equal places share a shape, so a recursive schema has only so many. */
interface Document {
  readonly root: Schema;
  readonly ids: Map<Schema, number>;
  readonly shapes: Map<string, Shape>;
}

const ANYTHING: Schema = {};
const CHOICES = ["anyOf", "oneOf", "allOf"];
const roots = new WeakMap<Schema, Shape>();

/** What a schema allows at one place. */
export class Shape {
  /** The members of its unions and intersections, with references resolved. */
  readonly members: readonly Schema[];
  /** The JSON types of the members, and `Date`, `bigint` and `Uint8Array`. */
  readonly types: ReadonlySet<string>;
  /** Whether a member says nothing about the type. */
  readonly isAny: boolean;
  readonly #document: Document;
  #fields: ReadonlyMap<string, Shape> | undefined;
  #inner: { readonly others: Shape | undefined; readonly items: Shape | undefined } | undefined;
  #tags: readonly string[] | undefined;
  readonly #found = new Map<unknown, boolean>();
  readonly #parts = new Map<string | number, Shape>();

  private constructor(members: readonly Schema[], document: Document) {
    this.members = members;
    this.#document = document;
    this.types = new Set(members.flatMap(typesOf));
    this.isAny = members.length === 0 || members.some((member) => typesOf(member).length === 0);
  }

  /** A place about which nothing is known. Not a field: in the build, that would be set before the class is complete. */
  static get ANY(): Shape {
    return Shape.of(ANYTHING);
  }

  /** Returns the shape of a whole schema. */
  static of(root: Schema): Shape {
    let shape = roots.get(root);
    if (shape === undefined) {
      shape = Shape.#at([root], { root, ids: new Map(), shapes: new Map() });
      roots.set(root, shape);
    }
    return shape;
  }

  static #at(schemas: readonly unknown[], document: Document): Shape {
    return Shape.#with(membersOf(schemas, document.root), document);
  }

  static #with(members: readonly Schema[], document: Document): Shape {
    const { ids, shapes } = document;
    const key = members.map((one) => ids.get(one) ?? ids.set(one, ids.size).get(one)).join();
    if (!shapes.has(key)) shapes.set(key, new Shape(members, document));
    return shapes.get(key)!;
  }

  /** Whether protobuf's rules for JSON apply. Schema libraries write `$schema`; the schemas of messages have none. */
  get isProtobuf(): boolean {
    return this.#document.root.$schema === undefined;
  }

  /** The fields that its objects declare. */
  get fields(): ReadonlyMap<string, Shape> {
    if (this.#fields === undefined) {
      const all = this.members.flatMap(({ properties }) =>
        isObject(properties) ? Object.entries(properties) : []
      );
      this.#fields = new Map(Array.from(
        Map.groupBy(all, ([name]) => name),
        ([name, some]) => [name, Shape.#at(some.map(([, schema]) => schema), this.#document)],
      ));
    }
    return this.#fields;
  }

  /** The fields that tell members apart: several members list their values. */
  get tags(): readonly string[] {
    return this.#tags ??= this.members.length < 2
      ? []
      : [...this.fields.keys()].filter((name) =>
        this.members.filter((member) => constantsOf(member, name) !== undefined).length > 1
      );
  }

  /** Returns the shape without the members that the tags of an object rule out. A tag that fits none rules out none. */
  narrowed(object: unknown): Shape {
    if (this.tags.length === 0 || !isObject(object)) return this;
    let { members } = this;
    for (const name of this.tags) {
      const given = object[name];
      if (given === undefined || typeof given === "object" && given !== null) continue;
      const having = (test: (value: unknown) => boolean) =>
        members.filter((member) => constantsOf(member, name)?.some(test));
      let fitting = having((value) => value === given);
      // In a query, `1` may be the number or the text.
      if (fitting.length === 0) fitting = having((value) => String(value) === String(given));
      if (fitting.length === 0) continue;
      members = members.filter((member) =>
        fitting.includes(member) || constantsOf(member, name) === undefined
      );
    }
    return Shape.#with(members, this.#document);
  }

  /** Returns the declared name of a field: protobuf also reads `user_id` for `userId`. */
  nameOf(name: string): string {
    if (!this.isProtobuf || !name.includes("_") || this.fields.has(name)) return name;
    const camel = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    return this.fields.has(camel) ? camel : name;
  }

  /** Returns a declared field. */
  field(name: string): Shape | undefined {
    return this.fields.get(this.nameOf(name));
  }

  /** The fields that are not declared, as those of a record. */
  get others(): Shape | undefined {
    return this.#below().others;
  }

  /** The items of its lists. */
  get items(): Shape | undefined {
    return this.#below().items;
  }

  /** Returns the item at a position, which matters in a tuple. */
  item(at: number): Shape {
    const tuple = this.members.find(({ prefixItems }) => Array.isArray(prefixItems));
    const own = (tuple?.prefixItems as readonly unknown[] | undefined)?.[at];
    return own === undefined ? this.items ?? Shape.ANY : Shape.#at([own], this.#document);
  }

  /** Returns all that any member allows in a field or an item, also a member that does not declare it. */
  part(key: string | number): Shape {
    let shape = this.#parts.get(key);
    if (shape !== undefined) return shape;
    const parts = this.members.map((member) => partOf(member, key));
    shape = Shape.#at(this.members.length === 0 ? [ANYTHING] : parts, this.#document);
    // Other keys come from values, so they have no bound.
    if (typeof key === "string" && this.fields.has(key)) this.#parts.set(key, shape);
    return shape;
  }

  /** Whether it holds bytes, which are base64 in JSON. */
  get isBytes(): boolean {
    return this.types.has("Uint8Array") || this.members.some((one) => one.contentEncoding === "base64");
  }

  /** Whether it or a place inside of it holds bytes. */
  get hasBytes(): boolean {
    return this.contains(isBytes);
  }

  /** Its fields, if it is a file: an object with one field of bytes, or with a text as `data`. */
  get file(): FileFields | undefined {
    const { fields } = this;
    const bytes = [...fields].filter(([, field]) => field.isBytes).map(([name]) => name);
    const data = bytes.length === 0 && fields.get("data")?.types.has("string") ? "data" : bytes[0];
    if (data === undefined || bytes.length > 1) return undefined;
    const first = (...names: readonly string[]) => names.find((name) => fields.has(name));
    return { data, name: first("filename", "fileName", "name"), type: first("contentType", "type") };
  }

  /** Whether it or a place inside of it passes a test. The result is kept for each test. */
  contains(test: (shape: Shape) => boolean): boolean {
    let found = this.#found.get(test);
    if (found === undefined) {
      const all = new Set<Shape>([this]);
      for (const shape of all) {
        const tuple = shape.#all("prefixItems").flat().map((one) => Shape.#at([one], this.#document));
        const alone = shape.tags.length === 0
          ? []
          : shape.members.map((one) => Shape.#with([one], this.#document));
        for (const inner of [...shape.fields.values(), ...tuple, ...alone, shape.others, shape.items]) {
          if (inner !== undefined) all.add(inner);
        }
      }
      this.#found.set(test, found = [...all].some(test));
    }
    return found;
  }

  #all(keyword: string): readonly unknown[] {
    return this.members.map((member) => member[keyword]).filter((one) => typeof one === "object");
  }

  #below(): { readonly others: Shape | undefined; readonly items: Shape | undefined } {
    const at = (all: readonly unknown[]) => all.length === 0 ? undefined : Shape.#at(all, this.#document);
    return this.#inner ??= { others: at(this.#all("additionalProperties")), items: at(this.#all("items")) };
  }
}

/** Returns the types that one member allows; none if it does not say. */
export function typesOf(member: Schema): readonly string[] {
  const declared = member.type ?? member["x-type"] ??
    (member.properties === undefined ? undefined : "object");
  if (declared !== undefined) return Array.isArray(declared) ? declared : [declared as string];
  return valuesOf(member)?.map((value) => value === null ? "null" : typeof value) ?? [];
}

/** Returns the values that one member allows, if it lists them. */
export function valuesOf(member: Schema): readonly unknown[] | undefined {
  return "const" in member ? [member.const] : Array.isArray(member.enum) ? member.enum : undefined;
}

function constantsOf({ properties }: Schema, name: string): readonly unknown[] | undefined {
  const field = isObject(properties) ? properties[name] : undefined;
  // A field with a fallback takes any value.
  return isObject(field) && field["x-caught"] !== true ? valuesOf(field) : undefined;
}

/** Returns `false` if the member refuses or removes that part. An object with fields keeps others only if it says so. */
function partOf(member: Schema, key: string | number): unknown {
  const types = typesOf(member);
  if (types.length === 0) return ANYTHING;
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
  const seen = new Set<unknown>();
  const members = (schema: unknown): readonly Schema[] => {
    if (!isObject(schema)) return schema === false ? [] : [ANYTHING];
    if (seen.has(schema)) return [];
    seen.add(schema);
    const parts = CHOICES.flatMap((name) => Array.isArray(schema[name]) ? schema[name] : []);
    if (typeof schema.$ref === "string") parts.push(referred(schema.$ref, root));
    return [...parts.length === 0 || typesOf(schema).length > 0 ? [schema] : [], ...parts.flatMap(members)];
  };
  return schemas.flatMap(members);
}

function referred(reference: string, root: Schema): unknown {
  let found: unknown = root;
  for (const part of reference.split("/").slice(1)) {
    const key = part.replaceAll("~1", "/").replaceAll("~0", "~");
    found = isObject(found) && Object.hasOwn(found, key) ? found[key] : undefined;
  }
  return found;
}
