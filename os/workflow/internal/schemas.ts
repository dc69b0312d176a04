/**
 * The schemas of a workflow's endpoints. They describe the workflow's own schemas to tools, but validate only the
 * fields around them, because an operation applies the workflow's schema itself, exactly once.
 *
 * @module
 */

import { runSchema } from "../../../runtime/base/schema/rejections.ts";
import { accepts, type AnySchema, jsonSchema } from "../../../runtime/base/schema/schema.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import {
  BOOLEAN,
  type Field,
  fields,
  integer,
  matching,
  oneOf,
  optional,
  TEXT,
} from "../../shared/fields.ts";
import { isKey } from "../../store/names.ts";
import { RUN_STATES } from "../flow.ts";
import type { WorkflowOperation, WorkflowSettings } from "../options.ts";
import type { ParentRequest } from "../remote/messages.ts";

type Json = Record<string, unknown>;

/** Returns the JSON Schema of a user's schema, for use under a name within a larger schema. */
type EmbedSchema = (name: string, schema: AnySchema | undefined) => Json;

/** Validates the id of a run. */
export const RUN_ID: Field = {
  expected: "a text of 1 to 128 bytes without control characters",
  json: { type: "string", minLength: 1, maxLength: 128 },
  accepts: (id) => isKey(id) && utf8(id).length <= 128,
};

/** Validates the tag of a call. */
export const CALL_TAG: Field = matching(/^[\da-f]{32}$/, "32 hexadecimal digits");

const PARENT_SCHEMA = fields<ParentRequest["parent"]>({
  service: TEXT,
  workflow: TEXT,
  id: TEXT,
  account: optional(TEXT),
  call: CALL_TAG,
  attempt: integer(0),
  isSettling: optional(BOOLEAN),
});

/** Validates the field `parent` of a request. */
const PARENT_FIELD: Field = {
  expected: "the run that calls this one",
  json: { type: "object" },
  accepts: (parent) => "value" in runSchema(PARENT_SCHEMA, parent),
};

const ANY_VALUE: Field = { expected: "any value", json: {}, accepts: () => true };
const ANY_OUTPUT: AnySchema = {
  "~standard": { version: 1, vendor: "muon", validate: (value) => ({ value }) },
};
const TEXT_SCHEMA: Json = { type: "string" };
const NUMBER_SCHEMA: Json = { type: "number" };
const TEXT_LIST: Json = { type: "array", items: TEXT_SCHEMA };
const RUN_STATE_SCHEMA: Json = { type: "string", enum: RUN_STATES };

/** Returns the schemas of each operation. */
export function operationSchemasOf(
  { input, output, view, signals }: WorkflowSettings,
): Record<WorkflowOperation, { readonly input: AnySchema; readonly output?: AnySchema }> {
  const id = RUN_ID.json;
  const runIdSchema = fields({ id: RUN_ID });
  const runOrChildSchema = fieldsOrWithParent({ id: RUN_ID });
  const signalNames = Object.keys(signals);
  const signalJson = (name: string, embed: EmbedSchema): Json =>
    objectJsonWith({ id, signal: { type: "string", const: name } }, "data", {
      schema: signals[name],
      json: embed(name, signals[name]),
    });
  const signalSchema = schemaWithJson(
    (embed) =>
      signalNames.length === 1
        ? signalJson(signalNames[0]!, embed)
        : { anyOf: signalNames.map((name) => signalJson(name, embed)) },
    fields({ id: RUN_ID, signal: oneOf(signalNames), data: ANY_VALUE }),
  );
  return {
    start: {
      input: schemaWithJson(
        (embed) => objectJsonWith({ id }, "input", { schema: input, json: embed("input", input) }),
        fieldsOrWithParent({ id: RUN_ID, input: ANY_VALUE }),
      ),
    },
    send: { input: signalSchema },
    ask: { input: signalSchema, output: schemaWithJson((embed) => embed("view", view), ANY_OUTPUT) },
    cancel: { input: runOrChildSchema },
    resume: { input: runIdSchema },
    status: { input: runIdSchema, output: schemaWithJson((embed) => statusJson(embed("view", view))) },
    result: {
      input: runOrChildSchema,
      output: schemaWithJson((embed) =>
        objectJson({ state: RUN_STATE_SCHEMA }, { output: embed("output", output), reason: TEXT_SCHEMA })
      ),
    },
    watch: {
      input: runIdSchema,
      output: schemaWithJson((embed) =>
        objectJson({ state: RUN_STATE_SCHEMA }, {
          queued: { type: "boolean" },
          progress: ANY_VALUE.json,
          view: embed("view", view),
          ended: NUMBER_SCHEMA,
          output: embed("output", output),
          error: objectJson({ status: TEXT_SCHEMA, detail: TEXT_SCHEMA }, {}),
        })
      ),
    },
  };
}

/** Validates the fields of a request that a parent in another service may send, too. Other callers never see its field. */
function fieldsOrWithParent(fieldsByName: Readonly<Record<string, Field>>): AnySchema {
  const [ofCaller, ofParent] = [fields(fieldsByName), fields({ ...fieldsByName, parent: PARENT_FIELD })];
  const validate = (value: unknown) =>
    runSchema(Object.hasOwn(Object(value), "parent") ? ofParent : ofCaller, value);
  return { "~standard": { ...ofCaller["~standard"], validate } };
}

function statusJson(view: Json): Json {
  const childSchema = objectJson({ workflow: TEXT_SCHEMA, id: TEXT_SCHEMA }, {
    service: TEXT_SCHEMA,
    account: TEXT_SCHEMA,
  });
  const taskSchema = objectJson({ type: TEXT_SCHEMA, name: TEXT_SCHEMA }, {
    until: NUMBER_SCHEMA,
    signals: TEXT_LIST,
    child: childSchema,
  });
  return objectJson(
    {
      id: TEXT_SCHEMA,
      state: RUN_STATE_SCHEMA,
      version: NUMBER_SCHEMA,
      started: NUMBER_SCHEMA,
      open: { type: "array", items: taskSchema },
      unread: TEXT_LIST,
    },
    { restarts: NUMBER_SCHEMA, ended: NUMBER_SCHEMA, reason: TEXT_SCHEMA, progress: ANY_VALUE.json, view },
  );
}

function objectJson(required: Json, optional: Json): Json {
  return {
    type: "object",
    properties: { ...required, ...optional },
    required: Object.keys(required),
    additionalProperties: false,
  };
}

/** Returns the JSON Schema of an object with one more field, which is optional if its schema accepts `undefined`. */
function objectJsonWith(
  required: Json,
  name: string,
  { schema, json }: { readonly schema: AnySchema | undefined; readonly json: Json },
): Json {
  const isOptional = schema === undefined || accepts(schema, undefined);
  return isOptional ? objectJson(required, { [name]: json }) : objectJson({ ...required, [name]: json }, {});
}

/**
 * Returns a schema that presents the built JSON Schema to tools. It validates values with `checks`, or without that
 * only refuses `undefined`.
 */
function schemaWithJson(build: (embed: EmbedSchema) => Json, checks?: AnySchema): AnySchema {
  const jsonOf = (side: "input" | "output") => (): Json => {
    const $defs: Json = {};
    const json = build((name, schema) => embedSchema(jsonSchema(schema, side).schema, name, $defs));
    return Object.keys($defs).length === 0 ? json : { ...json, $defs };
  };
  return {
    "~standard": {
      version: 1,
      vendor: "muon",
      validate: (value) => {
        if (checks !== undefined) return runSchema(checks, value);
        return value === undefined ? { issues: [{ message: "expected an object" }] } : { value };
      },
      jsonSchema: { input: jsonOf("input"), output: jsonOf("output") },
    },
  };
}

/**
 * Prepares a JSON Schema for embedding in a larger schema. References are relative to the root, so their targets are
 * moved to the `definitions` of the new root.
 */
function embedSchema(schema: Json, name: string, definitions: Json): Json {
  let refersToItself = false;
  const jsonWithMovedRefs = JSON.stringify(schema, (key, value) => {
    if (key !== "$ref" || typeof value !== "string" || !value.startsWith("#")) return value;
    if (value.startsWith("#/$defs/")) return `#/$defs/${name}_${value.slice("#/$defs/".length)}`;
    refersToItself = true;
    return `#/$defs/${name}${value.slice(1)}`;
  });
  const { $schema: _, $defs = {}, ...json } = JSON.parse(jsonWithMovedRefs);
  for (const [key, definition] of Object.entries($defs)) definitions[`${name}_${key}`] = definition;
  if (refersToItself) definitions[name] = json;
  return json;
}
