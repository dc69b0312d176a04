/**
 * Finds the fields of a contract that an output lacks, as when a page has stayed open during a deployment. The
 * schema itself cannot check that: the server has already applied its transforms and defaults.
 *
 * @module
 */

/** The part of a JSON Schema that the check reads. It leaves out unions and references, to keep pages small. */
interface JsonSchema {
  readonly type?: unknown;
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly items?: JsonSchema;
}

/** Returns the path of a required field that an output or an item of a method lacks, if there is one. */
export type MissingFieldFinder = (member: string, output: unknown) => string | undefined;

/** Returns the finder for the methods of a contract. An output whose library has no JSON Schema lacks nothing. */
export function missingFieldFinder(
  methods: Readonly<Record<string, { readonly output?: unknown }>>,
): MissingFieldFinder {
  const schemas = new Map<string, JsonSchema | undefined>();
  return (member, output) => {
    if (!schemas.has(member)) schemas.set(member, jsonSchemaOf(methods[member]?.output));
    return missingFieldOf(schemas.get(member), output, "output");
  };
}

function jsonSchemaOf(schema: unknown): JsonSchema | undefined {
  try {
    const options = { target: "draft-2020-12", libraryOptions: { unrepresentable: "any" } };
    return Object(schema)["~standard"].jsonSchema.output(options);
  } catch {
    return undefined;
  }
}

function missingFieldOf(schema: JsonSchema | undefined, value: unknown, path: string): string | undefined {
  if (!schema || typeof value !== "object" || value === null) return undefined;
  if (Array.isArray(value)) {
    return value.map((item) => missingFieldOf(schema.items, item, `${path}[]`)).find(Boolean);
  }
  for (const [name, fieldSchema] of Object.entries(schema.properties ?? {})) {
    const field: unknown = Reflect.get(value, name);
    // A field without a type, such as `z.unknown()`, may be `undefined`.
    const isMissing = field === undefined && fieldSchema.type !== undefined &&
      schema.required?.includes(name);
    const missingPath = isMissing ? `${path}.${name}` : missingFieldOf(fieldSchema, field, `${path}.${name}`);
    if (missingPath !== undefined) return missingPath;
  }
  return undefined;
}
