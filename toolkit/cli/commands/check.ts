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
interface Finding {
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
  async run(io, line) {
    const { save: savePath, against: baselinePath } = line.flags;
    const isOffline = (savePath ?? baselinePath) !== undefined;
    const { pairs: versionPairs, alone: unpairedServices, checked: checkedServices } =
      await (isOffline ? pairsWithSaved(io, line, baselinePath) : pairsWithRunning(io, line));
    const acceptedNames = line.flags.accept?.split(",").map((name) => name.trim()) ?? [];
    const findings = [
      ...isOffline ? findingsIn(versionPairs) : await withCallers(io, line, findingsIn(versionPairs)),
      ...versionPairs.flatMap((pair) => dataFindings(pair, acceptedNames)),
    ];
    if (io.json) {
      io.out(`${jsonLine(findings)}\n`);
      for (const pair of versionPairs) {
        for (const warning of warningsOf(pair, acceptedNames)) writeNote(io, `${titleOf(pair)}: ${warning}`);
      }
    } else {printReport(io, {
        pairs: versionPairs,
        alone: unpairedServices,
        findings,
        accepted: acceptedNames,
        against: baselinePath,
      });}
    for (const service of checkedServices) writeEditionAdvice(io, service);
    const cannotStart = checkedServices.some(({ edition, editionRows }) =>
      edition !== undefined && editionRows !== undefined
    );
    if (findings.length > 0 || isOffline && cannotStart) return 1;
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
 * The input of the comparison: `pairs` are the versions to compare, and `alone` are the services that have no other
 * version to compare with.
 */
interface Comparison {
  readonly pairs: readonly VersionPair[];
  readonly alone: readonly ServiceDescription[];
  /** The services of the file, or the newest running version of the service. */
  readonly checked: readonly ServiceDescription[];
}

async function pairsWithRunning(io: Io, line: CheckCommandLine): Promise<Comparison> {
  const [targetWord, unexpectedWord] = line.words;
  const entryPaths = targetWord === undefined && io.guest === undefined ? await projectFiles("dev") : [];
  if (targetWord === undefined && entryPaths.length === 0) {
    throw wrongUse("Which file or service? Write it after check", "muon check orders.ts");
  }
  if (unexpectedWord !== undefined) {
    throw wrongUse(`check takes one file or service, but also got ${unexpectedWord}`, "muon help check");
  }
  return targetWord === undefined
    ? await pairWithRunningVersions(
      io,
      line,
      await requireEntries(entryPaths, ({ message }) => writeNote(io, message)),
    )
    : namesFile(io, targetWord)
    ? await pairWithRunningVersions(io, line, [targetWord])
    : await pairsOfService(io, line, targetWord);
}

async function pairsWithSaved(
  io: Io,
  line: CheckCommandLine,
  baselinePath: string | undefined,
): Promise<Comparison> {
  const savedServices = baselinePath === undefined
    ? undefined
    : await readServices(baselinePath, `muon check --save ${baselinePath}`);
  const entryPaths = line.words.length > 0 ? line.words : await projectFiles("dev");
  const checkedServices: ServiceDescription[] = [];
  for (const file of await requireEntries(entryPaths, ({ message }) => writeNote(io, message))) {
    checkedServices.push(...await servicesOfEntry(file, describeOptionsOf(io, line)));
  }
  if (savedServices === undefined) return { pairs: [], alone: [], checked: checkedServices };
  const services = toStableFormat(checkedServices);
  const versionPairs = savedServices.flatMap((before): VersionPair | VersionPair[] => {
    const { name, version } = before;
    const servicesOfSameName = services.filter((service) => service.name === name);
    if (servicesOfSameName.length === 0) {
      // Keep the buckets that other services still declare, so that they are not reported as removed. A service's
      // description lists the buckets of its whole process.
      const buckets = services.flatMap((service) => service.buckets ?? [])
        .filter((bucket) => before.buckets?.some((old) => old.name === bucket.name));
      return {
        before,
        after: { name, version: "removed", endpoints: [], subscriptions: [], buckets },
        isRemoved: true,
      };
    }
    // Prefer the service with the same version, because a project may run two versions of a service side by side.
    const servicesOfSameVersion = servicesOfSameName.filter((service) => service.version === version);
    return (servicesOfSameVersion.length > 0 ? servicesOfSameVersion : servicesOfSameName).map((after) => ({
      before,
      after,
    }));
  });
  return {
    pairs: versionPairs,
    alone: services.filter(({ name }) => !savedServices.some((old) => old.name === name)),
    checked: checkedServices,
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
  } catch (processError) {
    return await describeFile<ServiceDescription>(file, { ...options, isWorker: true }).catch(
      (workerError) => {
        const hasCrashed = (error: unknown): boolean => Object(error).status === "failed_precondition";
        throw hasCrashed(processError) && !hasCrashed(workerError) ? processError : workerError;
      },
    );
  }
}

function describeOptionsOf({ signal }: Io, { flags, system }: CheckCommandLine): DescribeOptions {
  return { flag: "--describe", signal, timeout: flags.timeout, clock: system.clock };
}

async function pairWithRunningVersions(
  io: Io,
  line: CheckCommandLine,
  files: readonly string[],
): Promise<Comparison> {
  const services: ServiceDescription[] = [];
  for (const file of files) {
    services.push(...await describeFile<ServiceDescription>(file, describeOptionsOf(io, line)));
  }
  const registry = await line.registry();
  const otherServices = (await allServices(registry, io.signal)).filter(({ name }) =>
    !services.some((service) => service.name === name)
  );
  const otherProcessKeys = new Set(
    registeredNodesOf(otherServices.flatMap(({ records }) => records)).map(processKey),
  );
  const versionPairs: VersionPair[] = [];
  const unpairedServices: ServiceDescription[] = [];
  for (const newVersion of services) {
    const records = await registry.getService(newVersion.name, { signal: io.signal });
    if (records.length === 0) unpairedServices.push(newVersion);
    for (const [index, before] of (await describeRecords(io, line, records)).entries()) {
      const isShared = registeredNodesOf([records[index]!]).some((location) =>
        otherProcessKeys.has(processKey(location))
      );
      versionPairs.push({
        before: isShared ? withOwnBuckets({ before, after: newVersion }) : before,
        after: newVersion,
      });
    }
  }
  return { pairs: versionPairs, alone: unpairedServices, checked: services };
}

/**
 * Returns the old description without the buckets that may belong to other services, because a node describes the
 * buckets of its whole process. A bucket stays if the service lists it in `uses`, or if the new version has it too.
 */
function withOwnBuckets({ before, after }: VersionPair): ServiceDescription {
  const buckets = before.buckets?.filter(({ kind, name }) =>
    before.uses?.includes(`${kind === "table" ? kind : "kv"} ${name}`) ||
    after.buckets?.some((newBucket) => newBucket.name === name)
  );
  return { ...before, buckets };
}

async function pairsOfService(io: Io, line: CheckCommandLine, name: string): Promise<Comparison> {
  const versionDescriptions = await describeRecords(
    io,
    line,
    await findService(await line.registry(), name, io.signal),
  );
  const versionPairs = versionDescriptions.slice(1).map((after, index) => ({
    before: versionDescriptions[index]!,
    after,
  }));
  return {
    pairs: versionPairs,
    alone: versionDescriptions.length === 1 ? versionDescriptions : [],
    checked: versionDescriptions.slice(-1),
  };
}

async function describeRecords(
  io: Io,
  line: CheckCommandLine,
  records: readonly ServiceRecord[],
): Promise<readonly ServiceDescription[]> {
  const describedRecords = await Promise.all(
    records.map((record) => describeRecord(line, record, io.signal)),
  );
  return describedRecords.map(({ name, version, describe }) => {
    if (describe !== null) return describe;
    throw new CommandError(`Cannot check ${name} ${version}: its nodes do not respond, or have no schemas`, {
      next: `muon health ${name}`,
      status: "unavailable",
    });
  });
}

function findingsIn(versionPairs: readonly VersionPair[]): readonly Finding[] {
  return versionPairs.flatMap(({ before, after, isRemoved }) => {
    const changes = isRemoved
      ? [{ endpoint: before.name, path: "", reason: "is in none of the checked files" }]
      : [...breakingChanges(before, after), ...changedRoutes(before, after)];
    return changes.map(({ endpoint, path, reason }) => ({
      service: after.name,
      endpoint,
      what: `${path}${path === "" ? "" : " "}${reason}`,
      versions: [before.version, after.version] as const,
      callers: [],
    }));
  });
}

async function withCallers(
  io: Io,
  line: CheckCommandLine,
  findings: readonly Finding[],
): Promise<readonly Finding[]> {
  if (findings.length === 0) return [];
  const callersByEndpoint = await callersOf(io, line);
  return findings.map((finding) => ({
    ...finding,
    callers: callersByEndpoint.get(`${finding.service} ${finding.endpoint}`) ?? [],
  }));
}

function dataFindings({ before, after }: VersionPair, acceptedNames: readonly string[]): readonly Finding[] {
  const changes = dataChanges(before, after).breaking.filter(({ name }) => !acceptedNames.includes(name));
  return changes.map(({ reason, ...data }): Finding => ({
    service: after.name,
    endpoint: `${data.kind} ${data.name}`,
    data,
    what: reason,
    versions: [before.version, after.version],
    callers: [],
  }));
}

/** Returns the warnings about a pair of versions. Warnings do not fail the check. */
function warningsOf(pair: VersionPair, acceptedNames: readonly string[]): readonly string[] {
  const { breaking, warnings } = dataChanges(pair.before, pair.after);
  return [
    ...Array.from(uncomparableValues(pair), (value) => `${value} is not compared: it has no JSON Schema`),
    ...lostGuards(pair).map((endpoint) => `${endpoint} has lost its last guard, so anyone can call it`),
    ...warnings,
    ...breaking.filter(({ name }) => acceptedNames.includes(name))
      .map(({ kind, name, reason }) => `${kind} ${name}: ${reason} (accepted)`),
  ];
}

/**
 * Returns the methods that have a guard in the old version, and none in the new. `ignoresToken` also counts as a guard,
 * because that is the only way `allowPublic` appears in a description.
 */
function lostGuards({ before, after }: VersionPair): readonly string[] {
  const hasGuard = (method: ServiceDescription["endpoints"][number]): boolean =>
    method.guards !== undefined || method.ignoresToken === true;
  const guardedEndpointNames = new Set(before.endpoints.filter(hasGuard).map(({ name }) => name));
  return after.endpoints.filter((method) => guardedEndpointNames.has(method.name) && !hasGuard(method)).map((
    { name },
  ) => name);
}

/** Returns advice on how to make a breaking change safely. */
function adviceFor({ data }: Finding): string {
  if (data === undefined) {
    return "keep what callers use, or run both versions until they have moved: docs/guides/versions.md";
  }
  if (data.kind === "workflow") {
    return data.effect === "unreadable"
      ? "old runs get their stored values without a new default: keep the old form in the type, as optional or a union"
      : "keep the workflow, its version and its signals until muon workflows shows no run that needs them";
  }
  if (data.effect === "unreadable") {
    const consequence = data.kind === "topic"
      ? "waiting events would become dead letters"
      : "reads of stored values would fail";
    return `${consequence}: let the schema take the old form too, with a default or a union`;
  }
  return data.kind === "topic"
    ? "keep the old subscription until muon events shows nothing in its queue or for later"
    : "keep the old name, or declare both names until you have copied the values";
}

function titleOf({ before, after }: VersionPair): string {
  return `${sanitize(after.name)} ${sanitize(before.version)} → ${sanitize(after.version)}`;
}

/** Returns a breaking change for each HTTP route that was removed or changed. */
function changedRoutes(before: ServiceDescription, after: ServiceDescription) {
  return before.endpoints.flatMap(({ name, http }) => {
    const newEndpoint = after.endpoints.find((endpoint) => endpoint.name === name);
    if (http === undefined || newEndpoint === undefined || newEndpoint.http === http) return [];
    return [{
      endpoint: name,
      path: "http",
      reason: `was ${http}, and is ${newEndpoint.http ?? "gone"} now`,
    }];
  });
}

/**
 * Returns labels such as `Catalog.Find output` for the values that cannot be compared, because their schema in one of
 * the versions cannot be converted to JSON Schema.
 */
function uncomparableValues({ before, after }: VersionPair): ReadonlySet<string> {
  const isEmpty = (schema: Schema | null) => schema !== null && Object.keys(schema).length === 0;
  const pathsOf = (method: EndpointDescription) => [
    ...(["input", "output"] as const).filter((side) => isEmpty(method[side]) && !isVoid(method, side)),
    ...Object.entries(method.errors ?? {}).filter(([, { data }]) => isEmpty(data))
      .map(([type]) => `errors.${type}.data`),
  ];
  return new Set(before.endpoints.flatMap((oldEndpoint) => {
    const newEndpoint = after.endpoints.find(({ name }) => name === oldEndpoint.name);
    return newEndpoint === undefined
      ? []
      : [oldEndpoint, newEndpoint].flatMap(pathsOf).map((path) => `${oldEndpoint.name} ${path}`);
  }));
}

/**
 * Returns the callers of each endpoint, by service and endpoint. They come from `Debug.Stats`, where each process
 * counts the calls that it makes.
 */
async function callersOf(io: Io, line: CheckCommandLine): Promise<ReadonlyMap<string, readonly string[]>> {
  const records = (await allServices(await line.registry(), io.signal)).flatMap((service) => service.records);
  const callersByEndpoint = new Map<string, Set<string>>();
  for (
    const { record, value } of await callEachNode<Stats>(line, records, {
      endpoint: "Debug.Stats",
      signal: io.signal,
    })
  ) {
    const outgoingCallStats = readStats(value).calls.filter(({ from }) => from === undefined);
    for (const { service, endpoint } of outgoingCallStats) {
      const key = `${service} ${endpoint}`;
      callersByEndpoint.set(
        key,
        (callersByEndpoint.get(key) ?? new Set()).add(`${record.name} ${record.version}`),
      );
    }
  }
  return new Map([...callersByEndpoint].map(([key, names]) => [key, [...names].sort()]));
}

function printReport(
  io: Io,
  { pairs: versionPairs, alone: unpairedServices, findings, accepted: acceptedNames, against: baselinePath }:
    & Omit<Comparison, "checked">
    & {
      readonly against: string | undefined;
      readonly findings: readonly Finding[];
      readonly accepted: readonly string[];
    },
): void {
  const { green, red, yellow, dim } = styleOf(io);
  const reason = baselinePath === undefined ? "no other version is running" : `it is not in ${baselinePath}`;
  for (const { name, version } of unpairedServices) {
    io.out(
      `${yellow("!")} ${sanitize(name)} ${sanitize(version)}: nothing to compare, ${reason}\n`,
    );
  }
  for (const { before, after } of versionPairs) {
    const title = titleOf({ before, after });
    const pairFindings = findings.filter(({ service, versions: [from, to] }) =>
      service === after.name && from === before.version && to === after.version
    );
    if (pairFindings.length === 0) io.out(`${green("✓")} ${title}: breaks no caller\n`);
    else io.out(`${red("✗")} ${title}\n`);
    for (const { endpoint, data, what, callers } of pairFindings) {
      const callersText = callers.length === 0 ? "" : dim(`  called by ${sanitize(callers.join(", "))}`);
      io.out(`    ${sanitize(endpoint)}${data === undefined ? "" : ":"} ${sanitize(what)}${callersText}\n`);
    }
    for (const warning of warningsOf({ before, after }, acceptedNames)) {
      io.out(`    ${yellow("!")} ${sanitize(warning)}\n`);
    }
  }
  for (const advice of new Set(findings.map(adviceFor))) io.err(`    → ${advice}\n`);
  if (baselinePath !== undefined && findings.length > 0) {
    io.err(`    → if you intend these changes, replace --against with --save once\n`);
  }
  const dataNames = new Set(findings.flatMap(({ data }) => data?.name ?? []));
  if (dataNames.size > 0) {
    const acceptFlagValue = sanitize([...acceptedNames, ...dataNames].join(","));
    io.err(
      `    → once no such data is left, add --accept ${acceptFlagValue}: docs/guides/versions.md#stored-data\n`,
    );
  }
}
