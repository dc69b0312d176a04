/**
 * The schemas of a workflow's endpoints. They describe the workflow's own schemas to tools, but check only the fields
 * around them: an operation applies the workflow's schema itself, exactly once.
 *
 * @module
 */

import { runSchema } from "../../runtime/model/schema/rejections.ts";
import { accepts, type AnySchema, jsonSchema } from "../../runtime/model/schema/schema.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { type Field, fields, oneOf } from "../service/fields.ts";
import { isKey } from "../store/names.ts";
import { RUN_STATES } from "./flow.ts";
import type { WorkflowOperation, WorkflowSettings } from "./options.ts";

type Json = Record<string, unknown>;

/** Returns the JSON Schema of a user's schema, for use under a name within a larger schema. */
type Embed = (name: string, schema: AnySchema | undefined) => Json;

/** The id of a run. */
export const RUN_ID: Field = {
  expected: "a text of 1 to 128 bytes without control characters",
  json: { type: "string", minLength: 1, maxLength: 128 },
  accepts: (id) => isKey(id) && utf8(id).length <= 128,
};

const UNCHECKED: Field = { expected: "any value", json: {}, accepts: () => true };
const TEXT: Json = { type: "string" };
const NUMBER: Json = { type: "number" };
const TEXTS: Json = { type: "array", items: TEXT };
const STATE: Json = { type: "string", enum: RUN_STATES };

/** Returns the schemas of each operation. */
export function schemasOf(
  { input, output, signals }: WorkflowSettings,
): Record<WorkflowOperation, { readonly input: AnySchema; readonly output?: AnySchema }> {
  const id = RUN_ID.json;
  const run = fields({ id: RUN_ID });
  const names = Object.keys(signals);
  const signal = (name: string, embed: Embed): Json =>
    objectWith({ id, signal: { type: "string", const: name } }, "data", {
      schema: signals[name],
      json: embed(name, signals[name]),
    });
  return {
    start: {
      input: described(
        (embed) => objectWith({ id }, "input", { schema: input, json: embed("input", input) }),
        fields({ id: RUN_ID, input: UNCHECKED }),
      ),
    },
    send: {
      input: described(
        (embed) =>
          names.length === 1 ? signal(names[0]!, embed) : { anyOf: names.map((name) => signal(name, embed)) },
        fields({ id: RUN_ID, signal: oneOf(names), data: UNCHECKED }),
      ),
    },
    cancel: { input: run },
    resume: { input: run },
    status: { input: run, output: described(statusJson) },
    result: {
      input: run,
      output: described((embed) =>
        object({ state: STATE }, { output: embed("output", output), reason: TEXT })
      ),
    },
  };
}

function statusJson(): Json {
  const child = object({ workflow: TEXT, id: TEXT }, { account: TEXT });
  const task = object({ type: TEXT, name: TEXT }, { until: NUMBER, signals: TEXTS, child });
  return object(
    {
      id: TEXT,
      state: STATE,
      version: NUMBER,
      started: NUMBER,
      open: { type: "array", items: task },
      unread: TEXTS,
    },
    { restarts: NUMBER, ended: NUMBER, reason: TEXT },
  );
}

function object(required: Json, optional: Json): Json {
  return {
    type: "object",
    properties: { ...required, ...optional },
    required: Object.keys(required),
    additionalProperties: false,
  };
}

/** Returns an object with a further field, which is optional if its schema accepts `undefined`. */
function objectWith(
  required: Json,
  name: string,
  { schema, json }: { readonly schema: AnySchema | undefined; readonly json: Json },
): Json {
  const isOptional = schema === undefined || accepts(schema, undefined);
  return isOptional ? object(required, { [name]: json }) : object({ ...required, [name]: json }, {});
}

/** Returns a schema with the given JSON Schema. It checks values with `checks`, or only refuses `undefined`. */
function described(build: (embed: Embed) => Json, checks?: AnySchema): AnySchema {
  const jsonOf = (side: "input" | "output") => (): Json => {
    const $defs: Json = {};
    const json = build((name, schema) => embedded(jsonSchema(schema, side).schema, name, $defs));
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

/** References begin at the root of a schema, so their targets move to `definitions` of the new root. */
function embedded(schema: Json, name: string, definitions: Json): Json {
  let refersToItself = false;
  const moved = JSON.stringify(schema, (key, value) => {
    if (key !== "$ref" || typeof value !== "string" || !value.startsWith("#")) return value;
    if (value.startsWith("#/$defs/")) return `#/$defs/${name}_${value.slice("#/$defs/".length)}`;
    refersToItself = true;
    return `#/$defs/${name}${value.slice(1)}`;
  });
  const { $schema: _, $defs = {}, ...json } = JSON.parse(moved);
  for (const [key, definition] of Object.entries($defs)) definitions[`${name}_${key}`] = definition;
  if (refersToItself) definitions[name] = json;
  return json;
}
