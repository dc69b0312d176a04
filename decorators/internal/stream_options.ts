/**
 * Checks and records the options of a method that concern its streams.
 *
 * @module
 */

import { ENDLESS } from "../../runtime/base/model/endless.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { HTTP_EVENTS, UPLOAD_MAX_SIZE } from "../../runtime/base/model/http_route.ts";
import { RESUME_BY } from "../../runtime/base/model/resume.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { jsonSchema } from "../../runtime/base/schema/schema.ts";
import type { MethodOptions } from "../options.ts";

const ID_TYPES: readonly string[] = ["string", "number", "integer", "bigint"];

/**
 * Returns the metadata of an endpoint with `endless`, `serverSentEvents`, `resumeBy` and `upload` added. Clients and
 * gateways read these options from the metadata.
 *
 * @throws {TypeError} If an option does not fit the method.
 */
export function withStreamOptions(
  metadata: MethodOptions["metadata"],
  options: MethodOptions,
): MethodOptions["metadata"] {
  const problem = endlessProblem(options) ?? eventsProblem(options) ?? resumeProblem(options) ??
    uploadProblem(options);
  if (problem !== undefined) throw new TypeError(problem);
  if (options.upload) metadata = { ...metadata, [UPLOAD_MAX_SIZE]: String(options.upload.maxSize) };
  if (options.endless) metadata = { ...metadata, [ENDLESS]: "true" };
  if (options.serverSentEvents) metadata = { ...metadata, [HTTP_EVENTS]: "true" };
  return options.resumeBy === undefined ? metadata : { ...metadata, [RESUME_BY]: options.resumeBy };
}

function endlessProblem({ endless = false, kind, download }: MethodOptions): string | undefined {
  if (endless === false) return undefined;
  if (endless !== true) return "endless must be true or false";
  if (kind === "unary" || kind === "client") {
    return `endless needs a stream as the output, but kind is "${kind}"`;
  }
  return download ? "a download cannot be endless, because its reader cannot connect again" : undefined;
}

function eventsProblem(options: MethodOptions): string | undefined {
  const { serverSentEvents = false } = options;
  if (serverSentEvents === false) return undefined;
  if (serverSentEvents !== true) return "serverSentEvents must be true or false";
  return kindProblem("serverSentEvents", options);
}

function resumeProblem(options: MethodOptions): string | undefined {
  const { resumeBy, output } = options;
  if (resumeBy === undefined) return undefined;
  const isId = typeof resumeBy === "string" && resumeBy !== "" &&
    mayBeId(Shape.of(jsonSchema(output, "output").schema), resumeBy);
  if (isId) return kindProblem("resumeBy", options);
  return "resumeBy must be a field of the output that is a string, a number or a bigint: " +
    `current value is ${valueText(resumeBy)}`;
}

function uploadProblem({ upload, body, input, kind, endless, resumeBy }: MethodOptions): string | undefined {
  if (upload === undefined) return undefined;
  const { maxSize, ...others } = Object(upload);
  if (typeof maxSize !== "number" || !(maxSize > 0) || Object.keys(others).length > 0) {
    return `upload must be { maxSize }, with a number of bytes above 0: current value is ${
      valueText(upload)
    }`;
  }
  if (body === undefined || Shape.of(jsonSchema(input, "input").schema).field(body)?.isAny === false) {
    return "upload needs the option body, with a field of the input that is z.instanceof(ReadableStream)";
  }
  if (kind === "client" || kind === "bidi") return `upload needs a single input, but kind is "${kind}"`;
  return endless || resumeBy !== undefined
    ? "upload does not fit endless and resumeBy, because an upload cannot be sent again"
    : undefined;
}

function mayBeId(item: Shape, name: string): boolean {
  const field = item.field(name);
  // Accept a field that the schema does not list if the schema describes no fields at all.
  if (field === undefined) return item.isAny || item.types.has("object") && item.fields.size === 0;
  return field.isAny || ID_TYPES.some((type) => field.types.has(type));
}

function kindProblem(option: string, { kind, download }: MethodOptions): string | undefined {
  if (kind !== "server") {
    return `${option} needs a method that only returns a stream: write an async generator, or kind: "server"`;
  }
  return download ? `${option} does not fit a download, which has no events` : undefined;
}
