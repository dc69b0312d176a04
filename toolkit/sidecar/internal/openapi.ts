/**
 * Reads the methods of a program from its OpenAPI document.
 * Source: {@link https://spec.openapis.org/oas/v3.1.0 | OpenAPI 3.1}.
 *
 * @module
 */

import { refTargetOf } from "../../../runtime/base/schema/references.ts";
import { endpointOf } from "../../../runtime/base/model/definition.ts";
import { pathOf, routeOf } from "../../../runtime/transport/http/paths.ts";
import type { ServiceDefinition } from "../../../mod.ts";
import type { AnySchema } from "../../../plugin.ts";
import { wrongUse } from "../../cli/command.ts";
import { methodNameOfEndpoint } from "../../cli/services.ts";
import { mapSchema } from "../../../web/openapi/json_schema.ts";
import { objectOrEmpty } from "../../dashboard/stats.ts";

type Json = Readonly<Record<string, unknown>>;

/**
 * Returns an endpoint for each operation `POST /<service>.<Handler>/<Method>`. Other paths are ignored, because callers
 * never use them.
 *
 * @throws {CommandError} If there is no such operation, or a `$ref` points to nothing in the document.
 */
export function endpointsFromOpenApi(document: unknown, service: string): ServiceDefinition["endpoints"] {
  const endpoints = Object.entries(objectOrEmpty(objectOrEmpty(document).paths)).flatMap(([path, item]) => {
    const route = routeOf(path);
    const { post } = objectOrEmpty(item);
    if (route?.service !== service || post === undefined) return [];
    const { requestBody, responses, summary, description = summary, ...extensions } = objectOrEmpty(post);
    const inputSchema = bodySchema(requestBody, document);
    const outputSchema = bodySchema(objectOrEmpty(responses)["200"], document);
    const isReadOnly = extensions["x-muon-read-only"] === true;
    return [{
      name: route.endpoint,
      member: methodNameOfEndpoint(route.endpoint),
      kind: "unary" as const,
      readOnly: isReadOnly,
      idempotent: isReadOnly || extensions["x-muon-idempotent"] === true,
      ...(typeof description === "string" ? { description } : {}),
      ...(inputSchema === undefined ? {} : { input: inputSchema }),
      ...(outputSchema === undefined ? {} : { output: outputSchema }),
    }];
  });
  if (endpoints.length > 0) return endpoints;
  throw wrongUse(
    `The document of --sidecar_describe has no method of ${service}`,
    `describe a method hello as POST ${pathOf({ service, endpoint: endpointOf(service, "hello") })}`,
  );
}

/**
 * Returns the schema of the JSON body of a request or a response. The schema only describes the body, because the
 * program validates its own input.
 */
function bodySchema(body: unknown, document: unknown): AnySchema | undefined {
  const { $ref } = objectOrEmpty(body);
  const { content } = typeof $ref === "string" ? resolveReference($ref, document) : objectOrEmpty(body);
  const { schema } = objectOrEmpty(objectOrEmpty(content)["application/json"]);
  if (schema === undefined) return undefined;
  const jsonSchema = extractSchema(objectOrEmpty(schema), document);
  return {
    "~standard": {
      version: 1,
      vendor: "OpenAPI",
      validate: (value) => value === undefined ? { issues: [{ message: "a value is required" }] } : { value },
      jsonSchema: { input: () => jsonSchema, output: () => jsonSchema },
    },
  };
}

/**
 * Extracts a schema from its document, so that it is self-contained. The schemas that it refers to are copied into
 * `$defs`.
 */
function extractSchema({ $ref, ...schema }: Json, document: unknown): Json {
  const namesByReference = new Map<string, string>();
  const $defs: Record<string, unknown> = {};
  const addDefinition = (reference: string): string => {
    let definitionName = namesByReference.get(reference);
    if (definitionName === undefined) {
      definitionName = reference.replace("#/components/schemas/", "").replaceAll(/[^\w.-]/g, "_");
      namesByReference.set(reference, definitionName);
      $defs[definitionName] = copySchema(resolveReference(reference, document));
    }
    return `#/$defs/${definitionName}`;
  };
  const copySchema = (jsonSchema: Json): Json =>
    mapSchema(jsonSchema, ({ nullable, ...rest }) => {
      const subschema = typeof rest.$ref === "string" ? { ...rest, $ref: addDefinition(rest.$ref) } : rest;
      // Translate the keyword `nullable` of OpenAPI 3.0, which JSON Schema lacks.
      return nullable === true ? { anyOf: [subschema, { type: "null" }] } : subschema;
    });
  const root = copySchema(
    typeof $ref === "string" ? { ...resolveReference($ref, document), ...schema } : schema,
  );
  return namesByReference.size === 0 ? root : { ...root, $defs };
}

function resolveReference(reference: string, document: unknown): Json {
  const referencedValue = refTargetOf(reference, document);
  if (referencedValue !== undefined) return objectOrEmpty(referencedValue);
  throw wrongUse(
    `The document of --sidecar_describe refers to ${reference}, which it does not contain`,
    "put all schemas into one file",
  );
}
