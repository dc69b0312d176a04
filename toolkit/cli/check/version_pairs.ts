/** Finds the old and new versions of services that `muon check` compares. */
import { isDeepStrictEqual } from "node:util";
import { processKey, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import type { Description } from "../../../runtime/server/debug.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { CommandError, type COMMON_FLAGS, type Io, wrongUse } from "../command.ts";
import {
  CannotStart,
  describeFile,
  type DescribeOptions,
  describeProgram,
} from "../internal/describe_file.ts";
import { namesFile } from "../internal/described_services.ts";
import { requireEntries } from "../dev/entries.ts";
import type { Runtime } from "../dev/program.ts";
import { projectFiles } from "../internal/project_defaults.ts";
import { writeNote } from "../internal/errors.ts";
import { describeRecord } from "../nodes.ts";
import { readServices, toStableFormat } from "../internal/saved_services.ts";
import { allServices, findService } from "../services.ts";
import { shell } from "../../shell.ts";

/** The command line of `muon check`, with the flags that all commands have. */
export type CheckCommandLine = CommandLine<typeof COMMON_FLAGS>;
/** The description of a service, without the node that sent it. */
export type ServiceDescription = Omit<Description, "node">;

type Bucket = NonNullable<ServiceDescription["buckets"]>[number];

/** An old and a new version of a service. */
export interface VersionPair {
  readonly before: ServiceDescription;
  readonly after: ServiceDescription;
  /**
   * Whether the service is missing from all checked files. `after` is then a placeholder with the service's name.
   * @default {false}
   */
  readonly isRemoved?: boolean;
}

/** A checked file, with the runtime that runs it. */
export interface CheckedProgram {
  readonly file: string;
  readonly runtime: Runtime;
  readonly services: readonly ServiceDescription[];
}

/** A running version of a checked service. */
export interface RunningVersion {
  readonly record: ServiceRecord;
  readonly description: ServiceDescription;
}

/**
 * The input of the comparison: `versionPairs` are the versions to compare, and `unpairedServices` are the services that have no other
 * version to compare with.
 */
export interface Comparison {
  readonly versionPairs: readonly VersionPair[];
  readonly unpairedServices: readonly ServiceDescription[];
  /** The services of the file, or the newest running version of the service. */
  readonly checkedServices: readonly ServiceDescription[];
  /** What a replay of open runs needs. @default {no file is compared with running nodes} */
  readonly deployment?: {
    readonly programs: readonly CheckedProgram[];
    readonly runningVersions: readonly RunningVersion[];
  };
}

/** Pairs the services of the files with their running versions, or the running versions of a service with each other. */
export async function pairsWithRunning(io: Io, commandLine: CheckCommandLine): Promise<Comparison> {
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

/** Pairs the services of the files with their descriptions in `baselinePath`. Without that path, there are no pairs. */
export async function pairsWithSaved(
  io: Io,
  commandLine: CheckCommandLine,
  baselinePath: string | undefined,
): Promise<Comparison> {
  const savedServices = baselinePath === undefined
    ? undefined
    : await readServices(baselinePath, shell`muon check --save ${baselinePath}`);
  const entryPaths = commandLine.words.length > 0 ? commandLine.words : await projectFiles("dev");
  // Check only the code. This form runs in CI, which lacks the settings of the deployment.
  const checkedServices = await servicesOfFiles(
    await requireEntries(entryPaths, ({ message }) => writeNote(io, message)),
    (file) => servicesOfEntry(file, { ...describeOptionsOf(io, commandLine), check: {} }),
  );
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
    if (processLoadError instanceof CannotStart) throw processLoadError;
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

/** @throws {CommandError} If files cannot start. It names the problems of all of them. */
async function servicesOfFiles(
  files: readonly string[],
  describe: (file: string) => Promise<readonly ServiceDescription[]>,
): Promise<ServiceDescription[]> {
  const services: ServiceDescription[] = [];
  const failures: CannotStart[] = [];
  for (const file of files) {
    try {
      services.push(...await describe(file));
    } catch (error) {
      if (!(error instanceof CannotStart)) throw error;
      failures.push(error);
    }
  }
  if (failures.length === 0) return services;
  const { next, status } = failures[0]!;
  throw new CommandError(failures.map(({ message }) => message).join("\n"), { next, status });
}

function describeOptionsOf({ signal }: Io, { flags, system }: CheckCommandLine): DescribeOptions {
  return { flag: "--describe", signal, timeout: flags.timeout, clock: system.clock };
}

async function pairWithRunningVersions(
  io: Io,
  commandLine: CheckCommandLine,
  files: readonly string[],
): Promise<Comparison> {
  const options = { ...describeOptionsOf(io, commandLine), check: { variables: commandLine.variables } };
  const programs: CheckedProgram[] = [];
  const services = await servicesOfFiles(files, async (file) => {
    const program = { file, ...await describeProgram<ServiceDescription>(file, options) };
    programs.push(program);
    return program.services;
  });
  const registry = await commandLine.registry();
  const otherServices = (await allServices(registry, io.signal)).filter(({ name }) =>
    !services.some((service) => service.name === name)
  );
  const otherProcessKeys = new Set(
    registeredNodesOf(otherServices.flatMap(({ records }) => records)).map(processKey),
  );
  const versionPairs: VersionPair[] = [];
  const unpairedServices: ServiceDescription[] = [];
  const runningVersions = new Map<string, RunningVersion>();
  for (const newServiceDescription of services) {
    const records = await registry.getService(newServiceDescription.name, { signal: io.signal });
    if (records.length === 0) unpairedServices.push(newServiceDescription);
    for (const [index, oldDescription] of (await describeRecords(io, commandLine, records)).entries()) {
      const record = records[index]!;
      runningVersions.set(`${record.name} ${index}`, { record, description: oldDescription });
      const sharesProcessWithOthers = registeredNodesOf([record]).some((registeredNode) =>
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
  const deployment = { programs, runningVersions: [...runningVersions.values()] };
  return { versionPairs, unpairedServices, checkedServices: services, deployment };
}

/**
 * Returns the old description without the buckets that may belong to other services, because a node describes the
 * buckets of its whole process. A bucket stays if the service lists it in `uses`, or if the new version has it too.
 */
function withOwnBuckets({ before: oldDescription, after: newDescription }: VersionPair): ServiceDescription {
  const buckets = oldDescription.buckets?.filter((bucket) =>
    usesBucket(oldDescription, bucket) || newDescription.buckets?.some(({ name }) => name === bucket.name)
  );
  return { ...oldDescription, buckets };
}

function usesBucket({ uses = [] }: ServiceDescription, { kind, name }: Bucket): boolean {
  return uses.includes(`${kind === "table" ? kind : "kv"} ${name}`);
}

/**
 * Returns pairs that have each change once. Two entry files may have the same service, and each service describes the
 * buckets of its whole process. A bucket stays with the services that list it in `uses`, or else with the first one.
 */
export function withoutRepeats(allPairs: readonly VersionPair[]): readonly VersionPair[] {
  const pairs = allPairs.filter((pair) => allPairs.find((other) => isDeepStrictEqual(other, pair)) === pair);
  return pairs.map((pair) => {
    const repeatedNames = pair.before.buckets?.filter((bucket) => {
      const versionsIn = ({ before, after }: VersionPair) =>
        [before, after].map(({ buckets }) => buckets?.filter(({ name }) => name === bucket.name));
      const alike = pairs.filter((other) => isDeepStrictEqual(versionsIn(other), versionsIn(pair)));
      const users = alike.filter(({ before }) => usesBucket(before, bucket));
      // A bucket that is gone stays in each pair, because only its own process shows its new name.
      return versionsIn(pair)[1]?.length && !(users.length > 0 ? users : alike.slice(0, 1)).includes(pair);
    }).map(({ name }) => name);
    const trimmed = (service: ServiceDescription): ServiceDescription => ({
      ...service,
      buckets: service.buckets?.filter(({ name }) => !repeatedNames?.includes(name)),
    });
    return { ...pair, before: trimmed(pair.before), after: trimmed(pair.after) };
  });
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
