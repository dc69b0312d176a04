/**
 * Finds the rows of the edition that concern a service. With the edition, its open questions fail the start. Without it,
 * `muon check` lists what the edition would change.
 *
 * @module
 */

import { typeOf } from "../codec/codec.ts";
import {
  DROPPED_INTERCEPTORS,
  type EndpointDefinition,
  type ServiceDefinition,
} from "../model/definition.ts";
import { applies, type LeavesRows, type RowName, ROWS } from "../model/edition.ts";
import { parseHttpRoute } from "../model/http_route.ts";
import type { Guard } from "../model/interceptor.ts";
import { CALL_POLICY } from "../model/policy.ts";
import { Shape } from "../model/schema/json_shape.ts";
import { jsonSchema } from "../model/schema/schema.ts";
import type { Logger } from "../system/log.ts";
import { warnOfAllNames } from "../util/unknown_options.ts";
import { takeChangeableDefaults } from "../model/context.ts";
import { describeGuards } from "./guards.ts";
import { type Intercepted, interceptorsOf } from "./interceptor_needs.ts";
import type { Handled } from "./served.ts";

/** A row, and the part of a service that it concerns. */
export interface Concern {
  /** The row. */
  readonly row: RowName;
  /** The part, such as `member "rate"`. */
  readonly at: string;
}

/** The options of a process or of an edge, as far as rows depend on them. */
export interface ProcessOptions extends Intercepted, LeavesRows {
  /** The resources of the whole process. */
  readonly uses?: readonly object[] | undefined;
  /** The settings in code. */
  readonly settings?: Readonly<Record<string, string>> | undefined;
  /** Its site. */
  readonly web?: object | undefined;
  /** Whether it serves gRPC. */
  readonly grpc?: boolean | undefined;
}

/**
 * Returns the rows that a service has yet to settle: all that concern a class without the edition, and the open questions of a
 * class with it.
 */
export function openRowsOf(service: string, served: readonly Handled[], process: ProcessOptions): Concern[] {
  return served.filter(({ definition }) => definition.name === service).flatMap(({ definition }) =>
    [...concernsOf(definition, process), ...spellingsOf(definition)].filter(({ row }) =>
      ROWS[row].asks || !applies(row, definition)
    )
  );
}

/**
 * Checks that services have answered the questions of their editions. Functions belong to no class, so from the first class
 * with the edition on, they warn of every unknown option.
 *
 * @throws {TypeError} With all open questions, and the line to add for each.
 */
export function checkAnswered(definitions: readonly ServiceDefinition[]): void {
  if (definitions.some((definition) => applies("knownOptions", definition))) warnOfAllNames();
  const questions = definitions.flatMap((definition) =>
    concernsOf(definition, {}).filter(({ row }) => ROWS[row].asks && applies(row, definition))
      .map(({ row, at }) => `\n  - ${definition.name}, ${at}: ${ROWS[row].what} ${ROWS[row].write}`)
  );
  if (questions.length > 0) throw new TypeError(`With an edition, muon does not guess:${questions.join("")}`);
}

/**
 * Logs dropped interceptors, shared defaults of values, and the unknown options of a service that are close to known ones.
 * Other options may be the program's own.
 */
export function warnOfMistakes(
  { name, unknownOptions = [], [DROPPED_INTERCEPTORS]: dropped = [] }: ServiceDefinition & {
    readonly [DROPPED_INTERCEPTORS]?: readonly string[];
  },
  log: Logger,
): void {
  for (const key of takeChangeableDefaults()) {
    log.warn(
      "all calls share the default of a valueKey; use undefined or a frozen array, and set a value for each call",
      { key },
    );
  }
  for (const member of dropped) {
    log.warn(
      "a subclass drops the interceptors of a method, including its guards: repeat them, or write interceptors: []",
      { service: name, member },
    );
  }
  for (const { at, option, meant } of unknownOptions) {
    if (meant !== undefined) {
      log.warn("an unknown option has no effect, and is probably misspelt", {
        service: name,
        at,
        option,
        meant,
      });
    }
  }
}

function concernsOf(definition: ServiceDefinition, process: ProcessOptions): Concern[] {
  const { endpoints, subscriptions, jobs = [], uses = [], unknownOptions = [] } = definition;
  const concerns: Concern[] = [];
  const add = (at: string, rows: readonly RowName[] = []): void => {
    for (const row of rows) concerns.push({ row, at });
  };
  const rowsOf = (part: object | undefined): readonly RowName[] | undefined =>
    (part as LeavesRows)?.editionRows;

  for (const { at, option, meant } of unknownOptions) {
    add(`option "${option}" of ${at}${meant === undefined ? "" : ` (did you mean "${meant}"?)`}`, [
      "knownOptions",
    ]);
  }
  for (const endpoint of endpoints) {
    const at = `member "${endpoint.member}"`;
    for (const interceptor of interceptorsOf(endpoint)) add(at, rowsOf(interceptor));
    if ((endpoint.timeout ?? 0) > CALL_POLICY.timeout) add(at, ["inheritedDeadline"]);
    const isStream = (endpoint.kind ?? "unary") !== "unary";
    const takesTokens = endpoint.http !== undefined || [process, definition, endpoint].some(hasGuard);
    if (isStream && takesTokens && process.settings?.auth_expired_streams === undefined) {
      add(at, ["expiringStream"]);
    }
  }
  if (endpoints.some(({ input, output }) => typeOf(input) ?? typeOf(output))) {
    add("protobuf messages", ["droppedKeys"]);
  }
  const isRefusable = (endpoint: EndpointDefinition): boolean =>
    endpoint.input !== undefined || describeGuards([process, definition, endpoint]).length > 0;
  if (endpoints.some((endpoint) => endpoint.http !== undefined && isRefusable(endpoint))) {
    add("OpenAPI", ["listedErrors"]);
  }
  for (const { topic, queue, everyNode = false, durable } of subscriptions) {
    const at = `subscription to "${topic}"`;
    if ((queue !== undefined) === everyNode) add(at, ["receivers"]);
    if (queue !== undefined && durable === undefined) add(at, ["durableQueue"]);
  }
  for (const { member, workflow } of jobs) add(`member "${member}"`, rowsOf(workflow));
  for (const resource of new Set([...uses, ...process.uses ?? []])) add("outbox", rowsOf(resource));
  if (process.grpc ?? definition.file !== undefined) {
    add("gRPC", ["grpcReadiness", "grpcRetries", "grpcSpans", "inheritedDeadline"]);
  }
  if (endpoints.length > 0) add("edge", process.editionRows);
  add("web", rowsOf(process.web));
  return concerns;
}

/** It converts schemas, which would slow down each start as a part of {@link concernsOf}. */
function spellingsOf({ endpoints }: ServiceDefinition): Concern[] {
  return endpoints.filter(hasSpellings).map(({ member }) => ({
    row: "pathSpelling",
    at: `member "${member}"`,
  }));
}

function hasSpellings({ http, input }: EndpointDefinition): boolean {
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
