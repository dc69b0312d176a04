/**
 * What the gateway serves: the routes that methods declare, and the methods that `--expose` names.
 *
 * @module
 */

import type { EndpointRecord, Node, ServiceRecord, Weight } from "../../plugin.ts";
import type { Recheck } from "../../runtime/server/guard.ts";
import { HTTP_DOWNLOAD, type HttpRoute, parseHttpRoute } from "../../runtime/base/model/http_route.ts";
import type { Schema } from "../rest/input.ts";
import { type RestTarget, routeOptions } from "../rest/rest_server.ts";
import { routeKey, type RouteMatch, RouteTable } from "../rest/route_table.ts";
import type { Exposure } from "./exposure.ts";
import { schemaOfValueRecord } from "./value_schema.ts";

/** A method that the gateway serves. */
export interface ExposedMethod extends RestTarget {
  /** The method's name on a typed client, such as `get`. */
  readonly member: string;
  /** The record of the latest service version that has the method. */
  readonly record: ServiceRecord;
  /** The method's own endpoint record. */
  readonly method: EndpointRecord;
  /** The method's route. If it is `undefined`, the method is called by name, as in `POST /shop.orders/get`. */
  readonly route: HttpRoute | undefined;
  /** Whether the method returns a stream. */
  readonly streams: boolean;
  /** Whether the method changes nothing, so that it can be called with `GET`. */
  readonly readOnly: boolean;
  /** The only node that may get the call. @default {the selector picks one} */
  readonly node?: Node;
  /** The same method in each version that has it, the latest last. @default {only this one} */
  readonly versions?: readonly ExposedMethod[];
  /** Weights that direct the call to some of the versions. @default {all can take it} */
  readonly weights?: readonly Weight[];
  /** Checks the caller of one call again while its stream is open. @default {everyone may call} */
  readonly recheck?: Recheck | undefined;
  /** Whether the method's service has left the registry. @default {false} */
  readonly away?: boolean;
  input: Schema;
  download?: Schema | undefined;
}

/** Two methods with the same route. */
export interface RouteConflict {
  /** The route: `GET /users/:id`. */
  readonly http: string;
  /** The method that serves the route. */
  readonly first: ExposedMethod;
  /** The method that cannot be reached. */
  readonly second: ExposedMethod;
}

/** A snapshot of the exposed methods and their routes. */
export class Routes {
  /** All exposed methods of the running services. */
  readonly methods: readonly ExposedMethod[];
  /** Routes that more than one service declares. */
  readonly conflicts: readonly RouteConflict[];
  readonly #table: RouteTable<ExposedMethod>;
  readonly #byName = new Map<string, ExposedMethod>();

  /**
   * @param catalog The services.
   * @param how `before` is the previous snapshot: of two methods with the same route, the one that had the route before
   *   keeps it. `away` has the last records of services that have left. Their methods are still found, unless another
   *   method has the route.
   */
  constructor(
    catalog: { readonly records: readonly ServiceRecord[] },
    { exposure, before, away = [] }: {
      readonly exposure: Exposure;
      readonly before?: Routes | undefined;
      readonly away?: readonly ServiceRecord[];
    },
  ) {
    const versions = new Map<string, ExposedMethod[]>();
    for (const record of catalog.records) {
      for (const method of exposedEndpointsOf(record, exposure)) {
        // The records of a service are sorted by version, and the latest one wins.
        const key = keyOf(record.name, method.name);
        if (!versions.has(key)) versions.set(key, []);
        this.#byName.set(key, createExposedMethod(record, method, versions.get(key)));
      }
    }
    const methods = this.methods = [...this.#byName.values()];
    for (const method of methods) this.#byName.set(keyOf(method.service, method.member), method);
    const heldRouteBefore = ({ service, endpoint }: ExposedMethod, { method, path }: HttpRoute) => {
      const previousHolder = before?.match(method, path)?.target;
      return previousHolder?.service === service && previousHolder.endpoint === endpoint;
    };
    const routeEntries = methods.flatMap((target) =>
      target.route === undefined
        ? []
        : [{ route: target.route, target, held: heldRouteBefore(target, target.route) }]
    );
    routeEntries.sort((a, b) => Number(b.held) - Number(a.held));
    const servedByKey = new Map<string, ExposedMethod>();
    this.conflicts = routeEntries.flatMap(({ route, target: second }) => {
      const key = routeKey(route);
      const firstMethod = servedByKey.get(key);
      if (firstMethod === undefined) servedByKey.set(key, second);
      return firstMethod === undefined
        ? []
        : [{ http: `${route.method} ${route.path}`, first: firstMethod, second }];
    });
    // If a deployment changes a route, keep serving the old route as long as a version with it runs.
    const olderVersions = methods.flatMap(({ versions = [] }) => versions.toReversed().slice(1));
    const missingMethods = away.flatMap((record) =>
      exposedEndpointsOf(record, exposure).map((method): ExposedMethod => ({
        ...createExposedMethod(record, method),
        away: true,
      }))
    );
    for (const method of missingMethods) {
      this.#byName.set(keyOf(method.service, method.endpoint), method);
      this.#byName.set(keyOf(method.service, method.member), method);
    }
    const fallbacks = [...olderVersions, ...missingMethods].flatMap((target) =>
      target.route === undefined ? [] : [{ route: target.route, target }]
    );
    // The fallbacks come last, because the table keeps the first of the routes that match the same requests.
    this.#table = new RouteTable([...routeEntries, ...fallbacks]);
  }

  /** Finds the method whose declared route matches an HTTP method and a path. */
  match(method: string, path: string): RouteMatch<ExposedMethod> | undefined {
    return this.#table.match(method, path);
  }

  /** Finds the method that a path names, as in `/shop.orders/get`. */
  named(path: string): ExposedMethod | undefined {
    const [, service = "", member = ""] = path.split("/");
    const method = this.find(service, member);
    return method !== undefined && namePathOf(method) === path ? method : undefined;
  }

  /** Returns the HTTP methods for which a path has a declared route. */
  methodsOf(path: string): readonly string[] {
    return this.#table.methodsOf(path);
  }

  /** Finds a method by its service, and by its member (`get`) or endpoint (`Orders.Get`). */
  find(service: string, method: string): ExposedMethod | undefined {
    return this.#byName.get(keyOf(service, method));
  }
}

/** Returns the path at which a method is called by its name. */
export function namePathOf({ service, member }: ExposedMethod): string {
  return `/${service}/${member}`;
}

/** Whether the input of a method is a stream. */
export function takesStream({ method: { metadata: { kind } } }: ExposedMethod): boolean {
  return kind === "client" || kind === "bidi";
}

function exposedEndpointsOf(record: ServiceRecord, exposure: Exposure): readonly EndpointRecord[] {
  // Skip names that begin with a slash, because Go Micro's package `web` registers its paths as endpoints.
  return record.endpoints.filter((method) => !method.name.startsWith("/") && exposure.allows(record, method));
}

function keyOf(service: string, method: string): string {
  return `${service} ${method}`;
}

/**
 * Creates the {@link ExposedMethod} for an endpoint of a record, as {@link RestServer} needs it, and appends it to
 * `versions`.
 */
export function createExposedMethod(
  record: ServiceRecord,
  method: EndpointRecord,
  versions: ExposedMethod[] = [],
): ExposedMethod {
  const { metadata, name, request, response } = method;
  versions.push({
    versions,
    service: record.name,
    endpoint: name,
    member: metadata.member ?? name,
    record,
    method,
    route: routeOf(metadata.http),
    streams: metadata.stream === "true" && metadata.kind !== "client",
    readOnly: metadata.readOnly === "true",
    input: schemaOfValueRecord(request),
    ...routeOptions(metadata),
    download: metadata[HTTP_DOWNLOAD] === "true" ? schemaOfValueRecord(response) : undefined,
  });
  return versions.at(-1)!;
}

/** Parses a route. An invalid route is ignored, because a record may come from any program. */
function routeOf(http: string | undefined): HttpRoute | undefined {
  if (http === undefined) return undefined;
  try {
    return parseHttpRoute(http);
  } catch {
    return undefined;
  }
}
