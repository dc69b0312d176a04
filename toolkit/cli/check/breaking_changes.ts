/** Finds the breaking changes and the warnings that `muon check` reports for a pair of versions. */
import type { Stats } from "../../../runtime/server/debug.ts";
import { breakingChanges, type EndpointDescription } from "../../../plugin.ts";
import type { BreakingChange } from "../../../runtime/base/schema/breaking_changes.ts";
import { type DataChange, dataChanges } from "../../../runtime/base/schema/data_changes.ts";
import { isVoid, type Schema } from "../../../web/openapi/json_schema.ts";
import { readStats } from "../../dashboard/stats.ts";
import type { Io } from "../command.ts";
import { callEachNode } from "../nodes.ts";
import { allServices } from "../services.ts";
import type { CheckCommandLine, ServiceDescription, VersionPair } from "./version_pairs.ts";

/** A change that breaks callers or stored data. */
export interface BreakingChangeFinding {
  readonly service: string;
  /** The affected endpoint, or the holder of the affected data, such as `topic renewal.due`. */
  readonly endpoint: string;
  /** Set if the change breaks stored data. */
  readonly data?: Omit<DataChange, "reason">;
  /** A description of the change, such as `input.note is required now`. */
  readonly what: string;
  /** The old and the new version of the service. */
  readonly versions: readonly [string, string];
  /** The services that currently call the endpoint. */
  readonly callers: readonly string[];
}

/** Returns the changes that break callers. The list of callers is empty until {@link withCallers} fills it. */
export function findingsIn(versionPairs: readonly VersionPair[]): readonly BreakingChangeFinding[] {
  return versionPairs.flatMap(({ before: oldDescription, after: newDescription, isRemoved }) => {
    const changes = isRemoved
      ? [{ endpoint: oldDescription.name, path: "", reason: "is in none of the checked files" }]
      : [
        ...breakingChanges(oldDescription, newDescription),
        ...changedRoutes(oldDescription, newDescription),
        ...closedWorkflows(oldDescription, newDescription),
      ];
    return changes.map(({ endpoint: endpointName, path, reason }) => ({
      service: newDescription.name,
      endpoint: endpointName,
      what: `${path}${path === "" ? "" : " "}${reason}`,
      versions: [oldDescription.version, newDescription.version] as const,
      callers: [],
    }));
  });
}

/** Adds to each finding the running services that call its endpoint. */
export async function withCallers(
  io: Io,
  commandLine: CheckCommandLine,
  findings: readonly BreakingChangeFinding[],
): Promise<readonly BreakingChangeFinding[]> {
  if (findings.length === 0) return [];
  const callersByEndpoint = await callersOf(io, commandLine);
  return findings.map((finding) => ({
    ...finding,
    callers: callersByEndpoint.get(`${finding.service} ${finding.endpoint}`) ?? [],
  }));
}

/** Returns the changes that break stored data, except those whose names `--accept` lists. */
export function dataFindings(
  { before: oldDescription, after: newDescription }: VersionPair,
  acceptedNames: readonly string[],
): readonly BreakingChangeFinding[] {
  const changes = dataChanges(oldDescription, newDescription).breaking.filter(({ name }) =>
    !acceptedNames.includes(name)
  );
  return changes.map(({ reason, ...dataChange }): BreakingChangeFinding => ({
    service: newDescription.name,
    endpoint: `${dataChange.kind} ${dataChange.name}`,
    data: dataChange,
    what: reason,
    versions: [oldDescription.version, newDescription.version],
    callers: [],
  }));
}

/** Returns the warnings about a pair of versions. Warnings do not fail the check. */
export function warningsOf(versionPair: VersionPair, acceptedNames: readonly string[]): readonly string[] {
  const { breaking: breakingDataChanges, warnings } = dataChanges(versionPair.before, versionPair.after);
  return [
    ...Array.from(
      uncomparableValueLabels(versionPair),
      (valueLabel) => `${valueLabel} is not compared: it has no JSON Schema`,
    ),
    ...endpointsThatLostGuards(versionPair).map((endpointName) =>
      `${endpointName} has lost its last guard, so anyone can call it`
    ),
    ...warnings,
    ...breakingDataChanges.filter(({ name }) => acceptedNames.includes(name))
      .map(({ kind, name, reason }) => `${kind} ${name}: ${reason} (accepted)`),
  ];
}

/**
 * Returns the methods that have a guard in the old version, and none in the new. `ignoresToken` also counts as a guard,
 * because that is the only way `allowPublic` appears in a description.
 */
function endpointsThatLostGuards(
  { before: oldDescription, after: newDescription }: VersionPair,
): readonly string[] {
  const hasGuard = (method: ServiceDescription["endpoints"][number]): boolean =>
    method.guards !== undefined || method.ignoresToken === true;
  const guardedEndpointNames = new Set(oldDescription.endpoints.filter(hasGuard).map(({ name }) => name));
  return newDescription.endpoints.filter((method) =>
    guardedEndpointNames.has(method.name) && !hasGuard(method)
  ).map((
    { name },
  ) => name);
}

/** Returns a breaking change for each HTTP route that was removed or changed. */
function changedRoutes(oldDescription: ServiceDescription, newDescription: ServiceDescription) {
  return oldDescription.endpoints.flatMap(({ name, http: httpRoute }) => {
    const newEndpoint = newDescription.endpoints.find((endpoint) => endpoint.name === name);
    if (httpRoute === undefined || newEndpoint === undefined || newEndpoint.http === httpRoute) return [];
    return [{
      endpoint: name,
      path: "http",
      reason: `was ${httpRoute}, and is ${newEndpoint.http ?? "gone"} now`,
    }];
  });
}

/**
 * Returns a breaking change for each workflow that has lost `perAccount: false`. The loss of `true` is a change of stored
 * data.
 */
function closedWorkflows(
  oldDescription: ServiceDescription,
  newDescription: ServiceDescription,
): readonly BreakingChange[] {
  return (newDescription.workflows ?? []).filter(({ name, perAccount }) =>
    perAccount === undefined &&
    oldDescription.workflows?.find((old) => old.name === name)?.perAccount === false
  ).map(({ name }) => ({
    endpoint: `workflow ${name}`,
    path: "",
    reason: "has lost perAccount: false, so users can no longer reach it",
  }));
}

/**
 * Returns labels such as `Catalog.Find output` for the values that cannot be compared, because their schema in one of
 * the versions cannot be converted to JSON Schema.
 */
function uncomparableValueLabels(
  { before: oldDescription, after: newDescription }: VersionPair,
): ReadonlySet<string> {
  const isEmptySchema = (schema: Schema | null) => schema !== null && Object.keys(schema).length === 0;
  const emptySchemaPathsOf = (method: EndpointDescription) => [
    ...(["input", "output"] as const).filter((inputOrOutput) =>
      isEmptySchema(method[inputOrOutput]) && !isVoid(method, inputOrOutput)
    ),
    ...Object.entries(method.errors ?? {}).filter(([, { data: errorDataSchema }]) =>
      isEmptySchema(errorDataSchema)
    )
      .map(([type]) => `errors.${type}.data`),
  ];
  return new Set(oldDescription.endpoints.flatMap((oldEndpoint) => {
    const newEndpoint = newDescription.endpoints.find(({ name }) => name === oldEndpoint.name);
    return newEndpoint === undefined
      ? []
      : [oldEndpoint, newEndpoint].flatMap(emptySchemaPathsOf).map((path) => `${oldEndpoint.name} ${path}`);
  }));
}

/**
 * Returns the callers of each endpoint, by service and endpoint. They come from `Debug.Stats`, where each process
 * counts the calls that it makes.
 */
async function callersOf(
  io: Io,
  commandLine: CheckCommandLine,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const records = (await allServices(await commandLine.registry(), io.signal)).flatMap((service) =>
    service.records
  );
  const callersByEndpoint = new Map<string, Set<string>>();
  for (
    const { record, value: nodeStats } of await callEachNode<Stats>(commandLine, records, {
      endpoint: "Debug.Stats",
      signal: io.signal,
    })
  ) {
    const outgoingCallStats = readStats(nodeStats).calls.filter(({ from: callerName }) =>
      callerName === undefined
    );
    for (const { service: serviceName, endpoint: endpointName } of outgoingCallStats) {
      const key = `${serviceName} ${endpointName}`;
      callersByEndpoint.set(
        key,
        (callersByEndpoint.get(key) ?? new Set()).add(`${record.name} ${record.version}`),
      );
    }
  }
  return new Map([...callersByEndpoint].map(([key, callerLabels]) => [key, [...callerLabels].sort()]));
}
