/**
 * Describes what the gateway serves, in {@link https://spec.openapis.org/oas/v3.1.1.html | OpenAPI 3.1}.
 *
 * @module
 */

import type { Description, EndpointDescription, ServiceRecord } from "../../plugin.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { jsonSchema } from "../../runtime/base/schema/schema.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { fieldsOf, isVoid, type Schema } from "./json_schema.ts";
import type { HttpRoute } from "../../runtime/base/model/http_route.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { schemaOfValueRecord } from "../routing/value_schema.ts";
import { SITE_NAME } from "../access/admission.ts";
import { createGetHandler, type GatewayCatalog, type GatewayHandler } from "../routing/handler.ts";
import type { ExposedMethod, Routes } from "../routing/routes.ts";
import { describeRequest } from "./internal/openapi_request.ts";
import { checkErrorStatuses, ERROR_BODY, errorResponses, type OpenApiErrors } from "./openapi_errors.ts";
import { type RespondingMethod, successResponses } from "./internal/openapi_responses.ts";
import { OpenApiComponents } from "./internal/openapi_schemas.ts";
import { knownGuards, OpenApiSecurity } from "./internal/openapi_security.ts";

/** Options of {@link openApiHandler}. */
export interface OpenApiOptions {
  /**
   * The credentials that callers need, in the syntax of `--api_auth`, such as `keys:FILE` or an issuer's URL.
   * @default {the value of `--api_auth`, else "none"}
   */
  readonly auth?: string | undefined;
  /** The name of the API. @default {"muon"} */
  readonly title?: string | undefined;
  /** The version of the API. @default {"1"} */
  readonly version?: string | undefined;
  /** An introduction, in Markdown. @default {none} */
  readonly description?: string | undefined;
  /** Describes the responses of the site's option `errors`. @default {muon's statuses} */
  readonly errors?: OpenApiErrors | undefined;
}

const PATH_PARAMETER_PATTERN = /:(\w+)/g;
const JSON_TYPE = "application/json";
const IDEMPOTENCY_KEY: Schema = {
  name: "Idempotency-Key",
  in: "header",
  description: "Such as a UUID. A repeat with the same key gets the first response, and has no effect",
  schema: { type: "string", minLength: 1, maxLength: 255 },
};

/** A method with its schemas. A schema is `undefined` if the method has no input or no output. */
interface Operation extends Omit<RespondingMethod, "verb"> {
  readonly input: Schema | undefined;
}

/** Returns the OpenAPI document for the methods of a gateway. The catalog provides their schemas. */
export async function buildOpenApiDocument(
  { routes, catalog, hasOwnErrors }: {
    /** Whether the site sends errors in its own format, which muon does not know. @default {false} */
    readonly hasOwnErrors?: boolean | undefined;
    readonly routes: Pick<Routes, "methods" | "conflicts">;
    readonly catalog: Pick<GatewayCatalog, "describe">;
  },
  { auth = "none", title = "muon", version = "1", description, errors: siteErrors }: OpenApiOptions = {},
): Promise<Schema> {
  const methods = routes.methods.filter((method) =>
    !routes.conflicts.some(({ second }) => second === method)
  );
  const records = [...new Set<ServiceRecord>(methods.map(({ record }) => record))];
  const descriptions = await Promise.all(records.map((record) => catalog.describe(record)));
  const serviceOf = ({ record }: ExposedMethod): Description | undefined =>
    descriptions[records.indexOf(record)];
  const operations = methods.map((method) =>
    operationOf(method, serviceOf(method)?.endpoints.find(({ name }) => name === method.endpoint))
  );
  const components = new OpenApiComponents();
  const add = (side: "input" | "output") =>
    operations.map(({ method: { service, member }, [side]: schema }) =>
      schema && components.add(schema, { service, member, side })
    );
  // Add the outputs first, so that the output gets the plain name if a schema differs between input and output.
  const [outputSchemas, inputSchemas] = [add("output"), add("input")];
  const security = new OpenApiSecurity(auth);
  const guards = operations.map(({ described }) => knownGuards(described?.guards));
  const requirements = guards.map((methodGuards) => security.of(methodGuards));
  const customErrorBody = siteErrors?.schema === undefined
    ? hasOwnErrors ? {} : undefined
    : components.add(jsonSchema(siteErrors.schema, "output").schema, {
      service: "site",
      member: "error",
      side: "output",
    });
  const errors = operations.map(({ method, described, input }, at) => {
    const { service, member } = method;
    const refusalStatuses = [
      ...input === undefined ? [] : ["invalid_argument" as const],
      ...security.refusalsOf(guards[at]!),
    ];
    return errorResponses(described?.errors, {
      refusals: refusalStatuses,
      statuses: siteErrors?.statuses,
      customErrorSchema: customErrorBody,
      add: (data, type) => components.add(data, { service, member: `${member}.${type}`, side: "output" }),
    });
  });
  const error = {
    description: "An error",
    content: { [JSON_TYPE]: { schema: customErrorBody ?? ERROR_BODY } },
  };
  const document = {
    components: {
      schemas: components.schemas,
      responses: { Error: error },
      ...Object.keys(security.schemes).length > 0 && { securitySchemes: security.schemes },
    },
  };
  const paths = new Paths();
  for (const [at, operation] of operations.entries()) {
    const { method: { service, member, body: bodyField, upload }, described, input = {} } = operation;
    const { method: verb, path } = routeOf(operation);
    const { operations, inPath } = paths.at(path);
    const request = describeRequest({
      input: inputSchemas[at],
      shape: Shape.of(input),
      document,
      verb,
      inPath,
      bodyField,
      takesUpload: upload !== undefined,
    });
    const headers = headersOf(operation);
    operations[verb.toLowerCase()] ??= {
      operationId: `${service}.${member}`,
      tags: [service],
      ...(described?.description === undefined ? {} : { summary: described.description }),
      ...requirements[at] && { security: requirements[at] },
      ...request,
      ...headers.length > 0 && { parameters: [...request.parameters as Schema[] ?? [], ...headers] },
      responses: {
        ...successResponses({ ...operation, verb, output: outputSchemas[at] }),
        ...errors[at],
        default: componentRef("responses/Error"),
      },
    };
  }
  return {
    openapi: "3.1.1",
    info: { title, version, ...description !== undefined && { description } },
    ...security.gatewayRequirements && { security: security.gatewayRequirements },
    paths: paths.all,
    ...document,
  };
}

/** Returns the parameters of an operation that are headers. */
function headersOf({ method: { resumeBy }, described }: Operation): readonly Schema[] {
  const headers: Schema[] = [];
  if (described?.once) headers.push({ ...IDEMPOTENCY_KEY, ...described.requiresKey && { required: true } });
  if (resumeBy !== undefined) {
    headers.push({
      name: "Last-Event-ID",
      in: "header",
      description: `Resumes the stream after an event. Its id is the item's \`${resumeBy}\`, percent-encoded`,
      schema: { type: "string" },
    });
  }
  return headers;
}

function operationOf(method: ExposedMethod, described: EndpointDescription | undefined): Operation {
  const { request, response } = method.method;
  if (described === undefined) {
    return {
      method,
      described,
      input: request === null ? undefined : schemaOfValueRecord(request),
      output: schemaOfValueRecord(response),
    };
  }
  return {
    method,
    described,
    input: isVoid(described, "input") ? undefined : described.input!,
    // A method without an output schema may return anything.
    output: described.output === null ? {} : isVoid(described, "output") ? undefined : described.output,
  };
}

function routeOf(
  { method: { route, readOnly, service, member }, input }: Operation,
): Pick<HttpRoute, "method" | "path"> {
  // Use `GET` only if the input is an object or absent, because a query can carry only fields.
  const isGet = readOnly && (input === undefined || fieldsOf(input, input) !== undefined);
  return route ?? { method: isGet ? "GET" : "POST", path: `/${service}/${member}` };
}

/**
 * The paths of a document. Paths that differ only in the names of their parameters are merged, because OpenAPI forbids
 * having both.
 */
class Paths {
  readonly all: Record<string, Record<string, Schema>> = {};
  readonly #firstPathByKey = new Map<string, string>();

  /** Returns the operations at a route's path, and the document's name for each parameter of the path. */
  at(
    path: string,
  ): { readonly operations: Record<string, Schema>; readonly inPath: ReadonlyMap<string, string> } {
    const key = path.replaceAll(PATH_PARAMETER_PATTERN, ":");
    if (!this.#firstPathByKey.has(key)) this.#firstPathByKey.set(key, path);
    const firstPath = this.#firstPathByKey.get(key)!;
    const parameterMatches = [...firstPath.matchAll(PATH_PARAMETER_PATTERN)];
    return {
      operations: this.all[firstPath.replaceAll(PATH_PARAMETER_PATTERN, "{$1}")] ??= {},
      inPath: new Map(
        Array.from(
          path.matchAll(PATH_PARAMETER_PATTERN),
          ([, field], at) => [field!, parameterMatches[at]![1]!],
        ),
      ),
    };
  }
}

function componentRef(path: string): Schema {
  return { $ref: `#/components/${path}` };
}

/**
 * Creates a handler that serves `/openapi.json`.
 *
 * @example
 * ```ts
 * defineWeb({ handlers: [openApiHandler({ title: "Shop", auth: "https://id.example" })] });
 * ```
 */
export function openApiHandler(options: OpenApiOptions = {}): GatewayHandler {
  checkOptions(options);
  return createGetHandler(
    "/openapi.json",
    async ({ routes, catalog, hasOwnErrors, apiAuth, admit, prefix = "" }) => {
      await admit(SITE_NAME);
      // The server URL below is relative to the document, because a proxy may serve the gateway below a path.
      const baseDocument = await buildOpenApiDocument({ routes, catalog, hasOwnErrors }, {
        ...options,
        auth: options.auth ?? apiAuth,
      });
      const document = {
        ...baseDocument,
        paths: withRootAt(prefix, baseDocument.paths as Paths["all"]),
        servers: [{ url: `.${prefix}` }],
      };
      return { status: 200, headers: { "content-type": JSON_TYPE }, body: utf8(JSON.stringify(document)) };
    },
  );
}

/**
 * Moves the route `/` to the prefix's path, with its own server URL. The route is served at the prefix itself, but a
 * client would append its slash to the document's server URL.
 */
function withRootAt(prefix: string, paths: Paths["all"]): Paths["all"] {
  const { "/": root, ...others } = paths;
  if (prefix === "" || root === undefined) return paths;
  const operations = Object.entries(root).map((
    [verb, operation],
  ) => [verb, { ...operation, servers: [{ url: "." }] }]);
  // If another route has the same path as the prefix, prepend `/.`, which clients resolve. The document must not have a
  // path twice.
  return { [prefix in others ? `/.${prefix}` : prefix]: Object.fromEntries(operations), ...others };
}

function checkOptions(options: OpenApiOptions): void {
  checkOptionNames(options, {
    names: ["auth", "title", "version", "description", "errors"],
    of: "openApiHandler",
  });
  const { title, version, description, errors = {} } = options;
  for (const [name, value] of Object.entries({ title, version, description })) {
    if (value === undefined || typeof value === "string") continue;
    throw new TypeError(
      `Option "${name}" of openApiHandler must be a string: current value is ${valueText(value)}`,
    );
  }
  checkOptionNames(errors, { names: ["schema", "statuses"], of: "errors of openApiHandler" });
  checkErrorStatuses(errors);
}

/** Serves `/openapi.json` with the default options. */
export const openApiDocument: GatewayHandler = /* @__PURE__ */ openApiHandler();
