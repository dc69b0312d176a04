/**
 * Describes what the gateway serves, in {@link https://spec.openapis.org/oas/v3.1.1.html | OpenAPI 3.1}.
 *
 * @module
 */

import type { EndpointDescription, ServiceRecord } from "../../../plugin.ts";
import { warnOfNames } from "../../../runtime/util/unknown_options.ts";
import type { Catalog } from "../../inspect/catalog.ts";
import { fieldsOf, isVoid, type Schema } from "../../inspect/json_schema.ts";
import { type HttpRoute, Shape, utf8 } from "../../serving/rest.ts";
import { schemaOf } from "../../inspect/value_schema.ts";
import { type GatewayHandler, servingGet } from "../handler.ts";
import type { ExposedMethod, Routes } from "../routes.ts";
import { requestOf } from "./openapi_request.ts";
import { errorResponses } from "./openapi_errors.ts";
import { successResponses } from "./openapi_responses.ts";
import { Components } from "./openapi_schemas.ts";
import { securityOf } from "./openapi_security.ts";

/** Options of {@link openApiHandler}. */
export interface OpenApiOptions {
  /** The credentials that callers need, as `--api_auth` names them: `keys:FILE`, an issuer's URL. @default {"none"} */
  readonly auth?: string | undefined;
}

const PARAMETER = /:(\w+)/g;
const JSON_TYPE = "application/json";
const IDEMPOTENCY_KEY: Schema = {
  name: "Idempotency-Key",
  in: "header",
  description: "Such as a UUID. A repeat with the same key gets the first response, and has no effect",
  schema: { type: "string", minLength: 1, maxLength: 255 },
};

/** A method with its schemas. A schema is `undefined` if there is no such value. */
interface Operation {
  readonly method: ExposedMethod;
  readonly described: EndpointDescription | undefined;
  readonly input: Schema | undefined;
  readonly output: Schema | undefined;
}

/** Returns the document for the methods of a gateway. The catalog knows their schemas. */
export async function openApi(
  { routes, catalog, hasOwnErrors }: {
    /** Whether errors have a form that muon does not know. @default {false} */
    readonly hasOwnErrors?: boolean | undefined;
    readonly routes: Pick<Routes, "methods" | "conflicts">;
    readonly catalog: Pick<Catalog, "describe">;
  },
  { auth = "none" }: OpenApiOptions = {},
): Promise<Schema> {
  const methods = routes.methods.filter((method) =>
    !routes.conflicts.some(({ second }) => second === method)
  );
  const records = [...new Set<ServiceRecord>(methods.map(({ record }) => record))];
  const descriptions = await Promise.all(records.map((record) => catalog.describe(record)));
  const operations = methods.map((method) =>
    operationOf(
      method,
      descriptions[records.indexOf(method.record)]?.endpoints.find(({ name }) => name === method.endpoint),
    )
  );
  const components = new Components();
  const add = (side: "input" | "output") =>
    operations.map(({ method: { service, member }, [side]: schema }) =>
      schema && components.add(schema, { service, member, side })
    );
  // Outputs first: if a schema differs between the sides, the output gets its plain name.
  const [outputs, inputs] = [add("output"), add("input")];
  const errors = operations.map(({ method: { service, member }, described }) =>
    errorResponses(
      hasOwnErrors ? undefined : described?.errors,
      (data, type) => components.add(data, { service, member: `${member}.${type}`, side: "output" }),
    )
  );
  const security = securityOf(auth);
  const error = {
    description: "An error",
    content: { [JSON_TYPE]: { schema: hasOwnErrors ? {} : ref("schemas/Error") } },
  };
  const document = {
    components: {
      schemas: components.schemas,
      responses: { Error: error },
      ...security && { securitySchemes: security.schemes },
    },
  };
  const paths = new Paths();
  for (const [at, operation] of operations.entries()) {
    const { method: { service, member, body: bodyField }, described, input = {} } = operation;
    const { method: verb, path } = routeOf(operation);
    const { operations, inPath } = paths.at(path);
    const request = requestOf({
      input: inputs[at],
      shape: Shape.of(input),
      document,
      verb,
      inPath,
      bodyField,
    });
    operations[verb.toLowerCase()] ??= {
      operationId: `${service}.${member}`,
      tags: [service],
      ...(described?.description === undefined ? {} : { summary: described.description }),
      ...request,
      ...described?.once &&
        {
          parameters: [...request.parameters as Schema[] ?? [], {
            ...IDEMPOTENCY_KEY,
            ...described.requiresKey && { required: true },
          }],
        },
      responses: {
        ...successResponses({ ...operation, verb, output: outputs[at] }),
        ...errors[at],
        default: ref("responses/Error"),
      },
    };
  }
  return {
    openapi: "3.1.1",
    info: { title: "muon", version: "1" },
    ...security && { security: security.security },
    paths: paths.all,
    ...document,
  };
}

function operationOf(method: ExposedMethod, described: EndpointDescription | undefined): Operation {
  const { request, response } = method.method;
  if (described === undefined) {
    return {
      method,
      described,
      input: request === null ? undefined : schemaOf(request),
      output: schemaOf(response),
    };
  }
  return {
    method,
    described,
    input: isVoid(described, "input") ? undefined : described.input!,
    // A method without a schema may return anything.
    output: described.output === null ? {} : isVoid(described, "output") ? undefined : described.output,
  };
}

function routeOf(
  { method: { route, readOnly, service, member }, input }: Operation,
): Pick<HttpRoute, "method" | "path"> {
  // A query can only have fields.
  const isGet = readOnly && (input === undefined || fieldsOf(input, input) !== undefined);
  return route ?? { method: isGet ? "GET" : "POST", path: `/${service}/${member}` };
}

/** The paths of a document. It may not have two that differ only in the names of their parameters. */
class Paths {
  readonly all: Record<string, Record<string, Schema>> = {};
  readonly #first = new Map<string, string>();

  /** Returns the operations at a route's path, and what the document calls each field in it. */
  at(
    path: string,
  ): { readonly operations: Record<string, Schema>; readonly inPath: ReadonlyMap<string, string> } {
    const key = path.replaceAll(PARAMETER, ":");
    if (!this.#first.has(key)) this.#first.set(key, path);
    const first = this.#first.get(key)!;
    const names = [...first.matchAll(PARAMETER)];
    return {
      operations: this.all[first.replaceAll(PARAMETER, "{$1}")] ??= {},
      inPath: new Map(Array.from(path.matchAll(PARAMETER), ([, field], at) => [field!, names[at]![1]!])),
    };
  }
}

function ref(path: string): Schema {
  return { $ref: `#/components/${path}` };
}

/**
 * Creates a handler that serves `/openapi.json`.
 *
 * @example
 * ```ts
 * await createGateway({ mesh, authorize, handlers: [exposedMethods, openApiHandler({ auth: "https://id.example" })] });
 * ```
 */
export function openApiHandler(options: OpenApiOptions = {}): GatewayHandler {
  warnOfNames(options, { names: ["auth"], of: "openApiHandler" });
  return servingGet("/openapi.json", async ({ routes, catalog, hasOwnErrors, prefix = "" }) => {
    // Relative to the document, as a proxy may serve the gateway below a path.
    const document = {
      ...await openApi({ routes, catalog, hasOwnErrors }, options),
      servers: [{ url: `.${prefix}` }],
    };
    return { status: 200, headers: { "content-type": JSON_TYPE }, body: utf8(JSON.stringify(document)) };
  });
}

/** Serves `/openapi.json` for a gateway that everyone may call. */
export const openApiDocument: GatewayHandler = openApiHandler();
