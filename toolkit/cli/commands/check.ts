/** `muon check` */
import { processKey, registeredNodesOf } from "../../../os/nodes/registered_nodes.ts";
import type { Description, Stats } from "../../../runtime/server/debug.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { breakingChanges, type EndpointDescription, type ServiceRecord } from "../../../plugin.ts";
import { type DataChange, dataChanges } from "../../../runtime/model/schema/data_changes.ts";
import { isVoid, type Schema } from "../../../web/openapi/json_schema.ts";
import { readStats } from "../../dashboard/stats.ts";
import { CommandError, type COMMON_FLAGS, defineCommand, type Io, wrongUse } from "../command.ts";
import { describeFile, type DescribeOptions } from "../describe_file.ts";
import { namesFile } from "../described_services.ts";
import { writeEditionAdvice } from "../edition_advice.ts";
import { requireEntries } from "../dev/entries.ts";
import { projectFiles } from "../project_defaults.ts";
import { writeNote } from "../errors.ts";
import { callEachNode, describeRecord } from "../nodes.ts";
import { readServices, saveServices, toStableFormat } from "../saved_services.ts";
import { allServices, findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

type CheckCommandLine = CommandLine<typeof COMMON_FLAGS>;
type ServiceDescription = Omit<Description, "node">;

/** An old and a new version of a service. */
interface VersionPair {
  readonly before: ServiceDescription;
  readonly after: ServiceDescription;
  /**
   * Whether the service is missing from all checked files. `after` is then a placeholder with the service's name.
   * @default {false}
   */
  readonly isRemoved?: boolean;
}

/** A change that breaks callers or stored data. */
interface BreakingChangeFinding {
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

export default defineCommand({
  summary: "Says whether a new version of a service would break callers or stored data",
  usage: "FILE|SERVICE",
  words: ["service"],
  examples: ["check orders.ts", "check shop.orders", "check orders.ts --accept order.placed"],
  flags: {
    accept: { type: "string", help: "Topics, buckets, tables, workflows changed on purpose, with commas" },
    save: { type: "string", help: "Write the descriptions of the services to this file" },
    against: { type: "string", help: "Compare with that file instead of the running versions" },
  },
  details:
    "A file is compared with the versions of its services that are running: it is started with --describe, which\n" +
    "prints its schemas. Of a service, the running versions are compared with each other.\n" +
    "Without a word, it checks the files that muon.json lists for muon dev.",
  needs: "mesh",
  async run(io, commandLine) {
    const { save: savePath, against: baselinePath } = commandLine.flags;
    const isOffline = (savePath ?? baselinePath) !== undefined;
    const { versionPairs, unpairedServices, checkedServices } =
      await (isOffline ? pairsWithSaved(io, commandLine, baselinePath) : pairsWithRunning(io, commandLine));
    const acceptedNames = commandLine.flags.accept?.split(",").map((name) => name.trim()) ?? [];
    const findings = [
      ...isOffline ? findingsIn(versionPairs) : await withCallers(io, commandLine, findingsIn(versionPairs)),
      ...versionPairs.flatMap((versionPair) => dataFindings(versionPair, acceptedNames)),
    ];
    if (io.json) {
      io.out(`${jsonLine(findings)}\n`);
      for (const versionPair of versionPairs) {
        for (const warning of warningsOf(versionPair, acceptedNames)) {
          writeNote(io, `${titleOf(versionPair)}: ${warning}`);
        }
      }
    } else {printReport(io, {
        versionPairs,
        unpairedServices,
        findings,
        accepted: acceptedNames,
        against: baselinePath,
      });}
    for (const service of checkedServices) writeEditionAdvice(io, service);
    const violatesItsEdition = checkedServices.some(({ edition, editionRows }) =>
      edition !== undefined && editionRows !== undefined
    );
    if (findings.length > 0 || isOffline && violatesItsEdition) return 1;
    if (savePath !== undefined) {
      await saveServices(savePath, checkedServices);
      if (!io.json) {
        io.out(`${savePath} describes ${sanitize(checkedServices.map(({ name }) => name).join(", "))}\n`);
      }
    }
    return 0;
  },
});

/**
 * The input of the comparison: `versionPairs` are the versions to compare, and `unpairedServices` are the services that have no other
 * version to compare with.
 */
interface Comparison {
  readonly versionPairs: readonly VersionPair[];
  readonly unpairedServices: readonly ServiceDescription[];
  /** The services of the file, or the newest running version of the service. */
  readonly checkedServices: readonly ServiceDescription[];
}

async function pairsWithRunning(io: Io, commandLine: CheckCommandLine): Promise<Comparison> {
  const [fileOrServiceArgument, unexpectedArgument] = commandLine.words;
  const entryPaths = fileOrServiceArgument === undefined && io.guest === undefined
    ? await projectFiles("dev")
    : [];
  if (fileOrServiceArgument === undefined && entryPaths.length === 0) {
    throw wrongUse("Which file or service? Write it after check", "muon check orders.ts");
  }
  if (unexpectedArgument !== undefined) {
    throw wrongUse(`check takes one file or service, but also got ${unexpectedArgument}`, "muon help check");
  }
  return fileOrServiceArgument === undefined
    ? await pairWithRunningVersions(
      io,
      commandLine,
      await requireEntries(entryPaths, ({ message }) => writeNote(io, message)),
    )
    : namesFile(io, fileOrServiceArgument)
    ? await pairWithRunningVersions(io, commandLine, [fileOrServiceArgument])
    : await pairsOfService(io, commandLine, fileOrServiceArgument);
}

async function pairsWithSaved(
  io: Io,
  commandLine: CheckCommandLine,
  baselinePath: string | undefined,
): Promise<Comparison> {
  const savedServices = baselinePath === undefined
    ? undefined
    : await readServices(baselinePath, `muon check --save ${baselinePath}`);
  const entryPaths = commandLine.words.length > 0 ? commandLine.words : await projectFiles("dev");
  const checkedServices: ServiceDescription[] = [];
  for (const file of await requireEntries(entryPaths, ({ message }) => writeNote(io, message))) {
    checkedServices.push(...await servicesOfEntry(file, describeOptionsOf(io, commandLine)));
  }
  if (savedServices === undefined) {
    return { versionPairs: [], unpairedServices: [], checkedServices };
  }
  const services = toStableFormat(checkedServices);
  const versionPairs = savedServices.flatMap((oldDescription): VersionPair | VersionPair[] => {
    const { name, version } = oldDescription;
    const servicesOfSameName = services.filter((service) => service.name === name);
    if (servicesOfSameName.length === 0) {
      // Keep the buckets that other services still declare, so that they are not reported as removed. A service's
      // description lists the buckets of its whole process.
      const buckets = services.flatMap((service) => service.buckets ?? [])
        .filter((bucket) => oldDescription.buckets?.some((oldBucket) => oldBucket.name === bucket.name));
      return {
        before: oldDescription,
        after: { name, version: "removed", endpoints: [], subscriptions: [], buckets },
        isRemoved: true,
      };
    }
    // Prefer the service with the same version, because a project may run two versions of a service side by side.
    const servicesOfSameVersion = servicesOfSameName.filter((service) => service.version === version);
    return (servicesOfSameVersion.length > 0 ? servicesOfSameVersion : servicesOfSameName).map((
      newDescription,
    ) => ({
      before: oldDescription,
      after: newDescription,
    }));
  });
  return {
    versionPairs,
    unpairedServices: services.filter(({ name }) =>
      !savedServices.some((savedService) => savedService.name === name)
    ),
    checkedServices,
  };
}

/**
 * Returns the descriptions of the services in an entry file. It tries the file as a process first, and then as a
 * Worker.
 */
async function servicesOfEntry(
  file: string,
  options: DescribeOptions,
): Promise<readonly ServiceDescription[]> {
  try {
    return await describeFile<ServiceDescription>(file, options);
  } catch (processLoadError) {
    return await describeFile<ServiceDescription>(file, { ...options, isWorker: true }).catch(
      (workerLoadError) => {
        const hasCrashed = (error: unknown): boolean => Object(error).status === "failed_precondition";
        throw hasCrashed(processLoadError) && !hasCrashed(workerLoadError)
          ? processLoadError
          : workerLoadError;
      },
    );
  }
}

function describeOptionsOf({ signal }: Io, { flags, system }: CheckCommandLine): DescribeOptions {
  return { flag: "--describe", signal, timeout: flags.timeout, clock: system.clock };
}

async function pairWithRunningVersions(
  io: Io,
  commandLine: CheckCommandLine,
  files: readonly string[],
): Promise<Comparison> {
  const services: ServiceDescription[] = [];
  for (const file of files) {
    services.push(...await describeFile<ServiceDescription>(file, describeOptionsOf(io, commandLine)));
  }
  const registry = await commandLine.registry();
  const otherServices = (await allServices(registry, io.signal)).filter(({ name }) =>
    !services.some((service) => service.name === name)
  );
  const otherProcessKeys = new Set(
    registeredNodesOf(otherServices.flatMap(({ records }) => records)).map(processKey),
  );
  const versionPairs: VersionPair[] = [];
  const unpairedServices: ServiceDescription[] = [];
  for (const newServiceDescription of services) {
    const records = await registry.getService(newServiceDescription.name, { signal: io.signal });
    if (records.length === 0) unpairedServices.push(newServiceDescription);
    for (const [index, oldDescription] of (await describeRecords(io, commandLine, records)).entries()) {
      const sharesProcessWithOthers = registeredNodesOf([records[index]!]).some((registeredNode) =>
        otherProcessKeys.has(processKey(registeredNode))
      );
      versionPairs.push({
        before: sharesProcessWithOthers
          ? withOwnBuckets({ before: oldDescription, after: newServiceDescription })
          : oldDescription,
        after: newServiceDescription,
      });
    }
  }
  return { versionPairs, unpairedServices, checkedServices: services };
}

/**
 * Returns the old description without the buckets that may belong to other services, because a node describes the
 * buckets of its whole process. A bucket stays if the service lists it in `uses`, or if the new version has it too.
 */
function withOwnBuckets({ before: oldDescription, after: newDescription }: VersionPair): ServiceDescription {
  const buckets = oldDescription.buckets?.filter(({ kind, name }) =>
    oldDescription.uses?.includes(`${kind === "table" ? kind : "kv"} ${name}`) ||
    newDescription.buckets?.some((newBucket) => newBucket.name === name)
  );
  return { ...oldDescription, buckets };
}

async function pairsOfService(
  io: Io,
  commandLine: CheckCommandLine,
  serviceName: string,
): Promise<Comparison> {
  const versionDescriptions = await describeRecords(
    io,
    commandLine,
    await findService(await commandLine.registry(), serviceName, io.signal),
  );
  const versionPairs = versionDescriptions.slice(1).map((newDescription, index) => ({
    before: versionDescriptions[index]!,
    after: newDescription,
  }));
  return {
    versionPairs,
    unpairedServices: versionDescriptions.length === 1 ? versionDescriptions : [],
    checkedServices: versionDescriptions.slice(-1),
  };
}

async function describeRecords(
  io: Io,
  commandLine: CheckCommandLine,
  records: readonly ServiceRecord[],
): Promise<readonly ServiceDescription[]> {
  const describedRecords = await Promise.all(
    records.map((record) => describeRecord(commandLine, record, io.signal)),
  );
  return describedRecords.map(({ name, version, describe: serviceDescription }) => {
    if (serviceDescription !== null) return serviceDescription;
    throw new CommandError(`Cannot check ${name} ${version}: its nodes do not respond, or have no schemas`, {
      next: `muon health ${name}`,
      status: "unavailable",
    });
  });
}

function findingsIn(versionPairs: readonly VersionPair[]): readonly BreakingChangeFinding[] {
  return versionPairs.flatMap(({ before: oldDescription, after: newDescription, isRemoved }) => {
    const changes = isRemoved
      ? [{ endpoint: oldDescription.name, path: "", reason: "is in none of the checked files" }]
      : [
        ...breakingChanges(oldDescription, newDescription),
        ...changedRoutes(oldDescription, newDescription),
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

async function withCallers(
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

function dataFindings(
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
function warningsOf(versionPair: VersionPair, acceptedNames: readonly string[]): readonly string[] {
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

/** Returns advice on how to make a breaking change safely. */
function adviceFor({ data: dataChange }: BreakingChangeFinding): string {
  if (dataChange === undefined) {
    return "keep what callers use, or run both versions until they have moved: docs/guides/versions.md";
  }
  if (dataChange.kind === "workflow") {
    return dataChange.effect === "unreadable"
      ? "old runs get their stored values without a new default: keep the old form in the type, as optional or a union"
      : "keep the workflow, its version and its signals until muon workflows shows no run that needs them";
  }
  if (dataChange.effect === "unreadable") {
    const consequence = dataChange.kind === "topic"
      ? "waiting events would become dead letters"
      : "reads of stored values would fail";
    return `${consequence}: let the schema take the old form too, with a default or a union`;
  }
  return dataChange.kind === "topic"
    ? "keep the old subscription until muon events shows nothing in its queue or for later"
    : "keep the old name, or declare both names until you have copied the values";
}

function titleOf({ before: oldDescription, after: newDescription }: VersionPair): string {
  return `${sanitize(newDescription.name)} ${sanitize(oldDescription.version)} → ${
    sanitize(newDescription.version)
  }`;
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

function printReport(
  io: Io,
  { versionPairs, unpairedServices, findings, accepted: acceptedNames, against: baselinePath }:
    & Omit<Comparison, "checkedServices">
    & {
      readonly against: string | undefined;
      readonly findings: readonly BreakingChangeFinding[];
      readonly accepted: readonly string[];
    },
): void {
  const { green, red, yellow, dim } = styleOf(io);
  const noComparisonReason = baselinePath === undefined
    ? "no other version is running"
    : `it is not in ${baselinePath}`;
  for (const { name, version } of unpairedServices) {
    io.out(
      `${yellow("!")} ${sanitize(name)} ${sanitize(version)}: nothing to compare, ${noComparisonReason}\n`,
    );
  }
  for (const { before: oldDescription, after: newDescription } of versionPairs) {
    const title = titleOf({ before: oldDescription, after: newDescription });
    const pairFindings = findings.filter(({ service: serviceName, versions: [oldVersion, newVersion] }) =>
      serviceName === newDescription.name && oldVersion === oldDescription.version &&
      newVersion === newDescription.version
    );
    if (pairFindings.length === 0) io.out(`${green("✓")} ${title}: breaks no caller\n`);
    else io.out(`${red("✗")} ${title}\n`);
    for (const { endpoint, data: dataChange, what: changeDescription, callers } of pairFindings) {
      const callersText = callers.length === 0 ? "" : dim(`  called by ${sanitize(callers.join(", "))}`);
      io.out(
        `    ${sanitize(endpoint)}${dataChange === undefined ? "" : ":"} ${
          sanitize(changeDescription)
        }${callersText}\n`,
      );
    }
    for (const warning of warningsOf({ before: oldDescription, after: newDescription }, acceptedNames)) {
      io.out(`    ${yellow("!")} ${sanitize(warning)}\n`);
    }
  }
  for (const advice of new Set(findings.map(adviceFor))) io.err(`    → ${advice}\n`);
  if (baselinePath !== undefined && findings.length > 0) {
    io.err(`    → if you intend these changes, replace --against with --save once\n`);
  }
  const changedDataNames = new Set(findings.flatMap(({ data: dataChange }) => dataChange?.name ?? []));
  if (changedDataNames.size > 0) {
    const acceptFlagValue = sanitize([...acceptedNames, ...changedDataNames].join(","));
    io.err(
      `    → once no such data is left, add --accept ${acceptFlagValue}: docs/guides/versions.md#stored-data\n`,
    );
  }
}
