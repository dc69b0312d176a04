/**
 * Describes the endpoints of a service: their schemas as JSON Schema, and a hash of the schemas.
 *
 * @module
 */

import { utf8 } from "../util/bytes.ts";
import { fnv1a64 } from "../util/fnv.ts";
import type { EndpointDefinition } from "../model/definition.ts";
import type { GuardDescription } from "../model/guard_description.ts";
import { isEndless } from "../model/endless.ts";
import {
  declaredStatuses,
  HTTP_BODY,
  HTTP_CROSS_SITE,
  HTTP_DOWNLOAD,
  HTTP_EVENTS,
  MESH_ONLY,
  type Upload,
  uploadOf,
} from "../model/http_route.ts";
import { honoursKeys, IDEMPOTENCY_KEY, KEY_REQUIRED } from "../model/idempotency.ts";
import { RESUME_BY } from "../model/resume.ts";
import { schemaWithCollections } from "./internal/collections.ts";
import { accepts, type AnySchema, type JsonSchema, jsonSchema, validate } from "./schema.ts";

/** Description of an endpoint, as `Debug.Describe` returns it. */
export interface EndpointDescription {
  /** Name of the endpoint. */
  readonly name: string;
  /** Name of the method on a typed client. */
  readonly member: string;
  /** Which side streams, if that is known. */
  readonly kind?: string;
  /** Whether running the method twice has the same effect as running it once. */
  readonly idempotent: boolean;
  /** Whether the endpoint honours idempotency keys. @default {false} */
  readonly once?: boolean;
  /** Whether the endpoint rejects calls without an idempotency key. @default {false} */
  readonly requiresKey?: boolean;
  /** Whether the endpoint's stream never ends by itself. @default {false} */
  readonly endless?: boolean;
  /**
   * The field that holds the id of each stream item. A reader resumes the stream after the last id that it has
   * received. @default {none}
   */
  readonly resumeBy?: string;
  /** Whether the method changes no state. @default {false} */
  readonly readOnly?: boolean;
  /** Whether the endpoint accepts calls with an invalid token. @default {false} */
  readonly ignoresToken?: boolean;
  /** What the endpoint's guards require of callers. A caller must pass all guards. @default {no guard describes itself} */
  readonly guards?: readonly GuardDescription[];
  /** Whether the endpoint may be called only within the mesh, so that no gateway may expose it. @default {false} */
  readonly meshOnly?: boolean;
  /** Route for callers over plain HTTP: `GET /users/:id`. */
  readonly http?: string;
  /** The field of the input that receives the whole body of a request to the HTTP route. */
  readonly body?: string;
  /** The field that is a stream of bytes, and its limit. That is a string, because it may be `Infinity`. @default {none} */
  readonly upload?: Pick<Upload, "field"> & { readonly maxSize: string };
  /** Whether the route responds with the output's bytes. @default {false} */
  readonly download?: boolean;
  /** The statuses of success that the route declares. @default {none} */
  readonly httpStatus?: readonly number[];
  /** Whether pages of any site may use the route. @default {false} */
  readonly crossSite?: boolean;
  /** Whether the route always responds with server-sent events. @default {false} */
  readonly serverSentEvents?: boolean;
  /** Description for people. */
  readonly description?: string;
  /** JSON Schema (draft 2020-12) of the input; `null` if it has no schema; `{}` if the schema cannot be converted. */
  readonly input: Record<string, unknown> | null;
  /**
   * JSON Schema of the input as a person types it, with a list for a set, and an object or a list of pairs for a map.
   * In `input`, those are any value, because a node refuses them as JSON. @default {the input has no set or map}
   */
  readonly inputAsJson?: Record<string, unknown>;
  /** Whether the input is optional although it has a schema. @default {false} */
  readonly inputOptional?: boolean;
  /** JSON Schema of the output; `null` if it has no schema; `{}` if the schema cannot be converted. */
  readonly output: Record<string, unknown> | null;
  /** Whether the output may be `undefined` although its schema does not say so. @default {false} */
  readonly outputOptional?: boolean;
  /** The errors that the endpoint declares, by name. @default {none} */
  readonly errors?: Readonly<Record<string, ErrorDescription>>;
  /** The reasons why a schema could not be converted, and is therefore `{}`. */
  readonly notes?: readonly string[];
}

/** Description of a declared error. */
export interface ErrorDescription {
  /** The status of the error. */
  readonly status: string;
  /** The human-readable message of the error. @default {its name} */
  readonly message?: string;
  /** JSON Schema of the error's data, or `null` if the error has no data. */
  readonly data: Record<string, unknown> | null;
}

/** A metadata key with which a caller of `Debug.Describe` asks for only the {@link MethodOptions} of each endpoint. */
export const ONLY_OPTIONS = "muon-only-options";

/** What a client must know to call an endpoint. */
export interface MethodOptions extends
  Pick<
    EndpointDescription,
    "name" | "member" | "kind" | "idempotent" | "once" | "requiresKey" | "endless" | "resumeBy" | "upload"
  > {
  /**
   * The timeout of a call in ms, as a string, like in a registry record. It is set only in the response to a call with
   * {@link ONLY_OPTIONS}. @default {none}
   */
  readonly timeout?: string;
}

/** Returns the part of an endpoint's description that says how to call it. */
export function describeOptions(endpoint: EndpointDefinition): MethodOptions {
  const resumeBy = endpoint.metadata?.[RESUME_BY];
  const upload = uploadOf(endpoint.metadata);
  return {
    name: endpoint.name,
    member: endpoint.member,
    ...(endpoint.kind === undefined ? {} : { kind: endpoint.kind }),
    idempotent: endpoint.idempotent,
    ...(honoursKeys(endpoint.metadata) ? { once: true } : {}),
    ...(endpoint.metadata?.[IDEMPOTENCY_KEY] === KEY_REQUIRED ? { requiresKey: true } : {}),
    ...(isEndless(endpoint.metadata) ? { endless: true } : {}),
    ...(resumeBy === undefined ? {} : { resumeBy }),
    ...upload && { upload: { field: upload.field, maxSize: String(upload.maxSize) } },
  };
}

/** Describes an endpoint, with its schemas as JSON Schema. */
export function describeEndpoint(endpoint: EndpointDefinition): EndpointDescription {
  const input = jsonSchema(endpoint.input, "input");
  const output = jsonSchema(endpoint.output, "output");
  const { [HTTP_BODY]: body, [HTTP_DOWNLOAD]: download } = endpoint.metadata ?? {};
  const httpStatuses = declaredStatuses(endpoint.metadata);
  const { errors, ...schemas } = schemasOf(endpoint, { input, output });
  const inputAsJson = input.note === undefined ? undefined : schemaWithCollections(endpoint.input);
  const notes = [
    ...(input.note === undefined ? [] : [`input: ${input.note}`]),
    ...(output.note === undefined ? [] : [`output: ${output.note}`]),
  ];
  return {
    ...describeOptions(endpoint),
    ...(endpoint.readOnly ? { readOnly: true } : {}),
    ...(endpoint.metadata?.[MESH_ONLY] === "true" ? { meshOnly: true } : {}),
    ...(endpoint.http === undefined ? {} : { http: endpoint.http }),
    ...(body === undefined ? {} : { body }),
    ...(download === "true" ? { download: true } : {}),
    ...(httpStatuses.length === 0 ? {} : { httpStatus: httpStatuses }),
    ...(endpoint.metadata?.[HTTP_CROSS_SITE] === "true" ? { crossSite: true } : {}),
    ...(endpoint.metadata?.[HTTP_EVENTS] === "true" ? { serverSentEvents: true } : {}),
    ...(endpoint.description === undefined ? {} : { description: endpoint.description }),
    ...schemas,
    ...inputAsJson && { inputAsJson },
    ...(mayReturnNothing(endpoint.output, output.schema) ? { outputOptional: true } : {}),
    ...(errors === undefined ? {} : { errors }),
    ...(notes.length === 0 ? {} : { notes }),
  };
}

/** The part of an endpoint's description that {@link schemaHash} reads. */
export type EndpointSchemas = Pick<EndpointDescription, "input" | "inputOptional" | "output" | "errors">;

/** Describes only what the record of an endpoint needs. The caller must not change the result. */
export function describeSchemas(endpoint: EndpointDefinition): EndpointSchemas {
  return schemasOf(endpoint, {
    input: sharedInputSchema(endpoint.input),
    output: jsonSchema(endpoint.output, "output"),
  });
}

function schemasOf(
  endpoint: EndpointDefinition,
  { input, output }: Readonly<Record<"input" | "output", JsonSchema>>,
): EndpointSchemas {
  const errorEntries = Object.entries(endpoint.errors ?? {}).map(([name, { data, ...rest }]) =>
    [name, { ...rest, data: data === undefined ? null : jsonSchema(data, "output").schema }] as const
  );
  return {
    input: endpoint.input === undefined ? null : input.schema,
    ...(endpoint.input !== undefined && accepts(endpoint.input, undefined) ? { inputOptional: true } : {}),
    output: endpoint.output === undefined ? null : output.schema,
    ...(errorEntries.length === 0 ? {} : { errors: Object.fromEntries(errorEntries) }),
  };
}

const sharedInputSchemaCache = new WeakMap<AnySchema, JsonSchema>();

/**
 * Converts an input schema to JSON Schema, and caches the result where that is safe, because both the warnings at the
 * start and the record need it. The caller must not change the result.
 */
export function sharedInputSchema(input: AnySchema | undefined): JsonSchema {
  const cachedJsonSchema = input && sharedInputSchemaCache.get(input);
  if (cachedJsonSchema !== undefined) return cachedJsonSchema;
  const convertedSchema = jsonSchema(input, "input");
  // Cache only zod schemas without defaults. They are immutable, but the function of a default may fail or return
  // another value until the start hooks have run.
  const isConstant = input?.["~standard"].vendor === "zod" && convertedSchema.note === undefined &&
    !hasKey(convertedSchema.schema, "default");
  if (isConstant) sharedInputSchemaCache.set(input, convertedSchema);
  return convertedSchema;
}

/** Whether any object within a JSON Schema has a key. */
export function hasKey(schema: object, key: string): boolean {
  const objectsToVisit = new Set([schema]);
  for (const object of objectsToVisit) {
    if (key in object) return true;
    for (const value of Object.values(object)) {
      if (typeof value === "object" && value !== null) objectsToVisit.add(value);
    }
  }
  return false;
}

function mayReturnNothing(schema: AnySchema | undefined, converted: Record<string, unknown>): boolean {
  const allowsAnything = Object.keys(converted).every((keyword) => keyword === "$schema");
  // Check the result, too: a schema with a default also accepts `undefined`, but returns another value.
  return schema !== undefined && !allowsAnything && accepts(schema, undefined) &&
    validate(schema, undefined, "output") === undefined;
}

/**
 * Returns a hash of the schemas of input, output and errors, to detect that two versions of an endpoint differ.
 */
export function schemaHash({ input, output, inputOptional, errors }: Partial<EndpointDescription>): string {
  const extraParts = [...inputOptional === true ? ["optional"] : [], ...errors === undefined ? [] : [errors]];
  return jsonHash([input ?? {}, output ?? {}, ...extraParts]);
}

/** Returns a hash of a value's JSON. Algorithm: 64-bit FNV-1a (Fowler, Noll and Vo). It is not suitable for security. */
export function jsonHash(value: unknown): string {
  return fnv1a64(utf8(JSON.stringify(value)));
}
