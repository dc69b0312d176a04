/**
 * Finds the rows of the edition that concern a service. A row is one change of behaviour that an edition makes, and
 * some rows require an explicit choice. A service with the edition fails to start until it has made those choices. For
 * a service without the edition, `muon check` lists what the edition would change.
 *
 * @module
 */

import { type EndpointDefinition, type ServiceDefinition } from "../model/definition.ts";
import { applies, EDITION_ROWS, type EditionRowName, type HasEditionRows } from "../model/edition.ts";
import { parseHttpRoute } from "../model/http_route.ts";
import type { Guard } from "../model/interceptor.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { jsonSchema } from "../model/schema/schema.ts";
import type { Logger } from "../system/log.ts";
import { takeChangeableDefaults } from "../model/context.ts";
import { describeGuards } from "./guards.ts";
import { type Intercepted, interceptorsOf } from "./interceptor_needs.ts";
import type { Handled } from "./served.ts";

/** A change that the edition makes (a row), and the part of a service that the change concerns. */
export interface Concern {
  /** The name of the change in `EDITION_ROWS`. */
  readonly row: EditionRowName;
  /** The part of the service, such as `member "rate"`. */
  readonly at: string;
}

/** The options of a process or an edge deployment that decide which of the edition's rows apply. */
export interface ProcessOptions extends Intercepted, HasEditionRows {
  /** The resources of the whole process. */
  readonly uses?: readonly object[] | undefined;
  /** The settings that the program gives in code. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
  /** The process's option `web`: its website. */
  readonly web?: object | undefined;
  /** Whether the process serves gRPC. */
  readonly grpc?: boolean | undefined;
}

/**
 * Returns the edition's rows that a service still has to deal with. For a class without the edition, these are all rows
 * that concern it. For a class with the edition, they are the rows that still need an explicit choice.
 */
export function openRowsOf(service: string, served: readonly Handled[], process: ProcessOptions): Concern[] {
  return served.filter(({ definition }) => definition.name === service).flatMap(({ definition }) =>
    [...concernsOf(definition, process), ...pathSpellingConcernsOf(definition)].filter(({ row }) =>
      EDITION_ROWS[row].asks || !applies(row, definition)
    )
  );
}

/**
 * Checks that services have made the explicit choices that their editions require. As soon as one class has the
 * edition, muon's functions also warn about every unknown option, because they belong to no class.
 *
 * @throws {TypeError} If choices are missing. The message lists each, with the line to add.
 */
export function checkAnswered(definitions: readonly ServiceDefinition[]): void {
  const editionConcerns = definitions.flatMap((definition) =>
    concernsOf(definition, {}).filter(({ row }) => EDITION_ROWS[row].asks && applies(row, definition))
      .map(({ row, at }) =>
        `\n  - ${definition.name}, ${at}: ${EDITION_ROWS[row].what} ${EDITION_ROWS[row].write}`
      )
  );
  if (editionConcerns.length > 0) {
    throw new TypeError(`With an edition, muon does not guess:${editionConcerns.join("")}`);
  }
}

/**
 * Logs warnings about likely mistakes: interceptors that a subclass drops, and value keys whose mutable default all
 * calls share.
 */
export function warnOfMistakes(
  { name, droppedInterceptors = [] }: ServiceDefinition,
  log: Logger,
): void {
  for (const key of takeChangeableDefaults()) {
    log.warn(
      "all calls share the default of a valueKey; use undefined or a frozen array, and set a value for each call",
      { key },
    );
  }
  for (const member of droppedInterceptors) {
    log.warn(
      "a subclass drops the interceptors of a method, including its guards: repeat them, or write interceptors: []",
      { service: name, member },
    );
  }
}

function concernsOf(definition: ServiceDefinition, process: ProcessOptions): Concern[] {
  const { endpoints, jobs = [], uses = [] } = definition;
  const concerns: Concern[] = [];
  const add = (memberLabel: string, rows: readonly EditionRowName[] = []): void => {
    for (const row of rows) concerns.push({ row, at: memberLabel });
  };
  const rowsOf = (part: object | undefined): readonly EditionRowName[] | undefined =>
    (part as HasEditionRows)?.editionRows;

  for (const endpoint of endpoints) {
    const memberLabel = `member "${endpoint.member}"`;
    for (const interceptor of interceptorsOf(endpoint)) add(memberLabel, rowsOf(interceptor));
    const isStream = (endpoint.kind ?? "unary") !== "unary";
    const takesTokens = endpoint.http !== undefined || [process, definition, endpoint].some(hasGuard);
    if (isStream && takesTokens && process.settings?.auth_expired_streams === undefined) {
      add(memberLabel, ["expiringStream"]);
    }
  }
  const mayRejectRequest = (endpoint: EndpointDefinition): boolean =>
    endpoint.input !== undefined || describeGuards([process, definition, endpoint]).length > 0;
  if (endpoints.some((endpoint) => endpoint.http !== undefined && mayRejectRequest(endpoint))) {
    add("OpenAPI", ["listedErrors"]);
  }
  for (const { member, workflow } of jobs) add(`member "${member}"`, rowsOf(workflow));
  for (const resource of new Set([...uses, ...process.uses ?? []])) add("outbox", rowsOf(resource));
  if (endpoints.length > 0) add("edge", process.editionRows);
  add("web", rowsOf(process.web));
  return concerns;
}

/**
 * Returns the methods that the row `pathSpelling` concerns. This is not part of {@link concernsOf}, because it converts
 * schemas, which would slow down each start.
 */
function pathSpellingConcernsOf({ endpoints }: ServiceDefinition): Concern[] {
  return endpoints.filter(hasNonTextPathParameter).map(({ member }) => ({
    row: "pathSpelling",
    at: `member "${member}"`,
  }));
}

function hasNonTextPathParameter({ http, input }: EndpointDefinition): boolean {
  return http !== undefined && parseHttpRoute(http).parameters.some((name) => {
    const field = Shape.of(jsonSchema(input, "input").schema).field(name);
    return ["integer", "number", "bigint", "boolean"].some((type) => field?.types.has(type)) ||
      field?.isProtobuf && field.members.some((member) => "enum" in member);
  });
}

function hasGuard(holder: Intercepted): boolean {
  return interceptorsOf(holder).some((interceptor) =>
    (interceptor as Partial<Guard>).checksWith !== undefined
  );
}
