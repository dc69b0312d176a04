/**
 * The services that `muon types` and `muon openapi` describe: running ones, or those of a source file.
 *
 * @module
 */

import type { Description } from "../../../runtime/server/debug.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { metadataOf } from "../../../web/gateway/unlisted_methods.ts";
import { type COMMON_FLAGS, type Io, wrongUse } from "../command.ts";
import { describeFile, type DescribeOptions } from "./describe_file.ts";
import { type DescribedRecord, describeRecord } from "../nodes.ts";
import { allServiceRecords, findService } from "../services.ts";
import { pathExists } from "./local_file.ts";

/**
 * Returns whether a command's argument names a source file instead of a service.
 *
 * @throws {CommandError} If the argument names a file that is missing, or if a remote user names a file.
 */
export function namesFile(io: Pick<Io, "guest">, argument: string): boolean {
  if (!/[\\/]|\.[cm]?[jt]sx?$/.test(argument)) return false;
  if (io.guest !== undefined) throw wrongUse("Files cannot be run here", "name a service that is running");
  if (!pathExists(argument)) {
    throw wrongUse(`There is no file ${argument}`, "check the path, or name a service that is running");
  }
  return true;
}

/**
 * Describes the services and files that a command's arguments name. Without arguments, describes all running services.
 * Later versions come last.
 *
 * @throws {CommandError} If a named service or file does not exist.
 */
export async function describedServices(
  io: Io,
  commandLine: CommandLine<typeof COMMON_FLAGS>,
): Promise<readonly DescribedRecord[]> {
  const { signal } = io;
  const describeRunningServices = async (serviceName?: string) => {
    const registry = await commandLine.registry();
    const records = serviceName === undefined
      ? await allServiceRecords(registry, signal)
      : await findService(registry, serviceName, signal);
    return await Promise.all(records.map((record) => describeRecord(commandLine, record, signal)));
  };
  if (commandLine.words.length === 0) return await describeRunningServices();
  const options = {
    flag: "--describe",
    signal,
    timeout: commandLine.flags.timeout,
    clock: commandLine.system.clock,
  } as const;
  const describedRecords: DescribedRecord[] = [];
  for (const argument of new Set(commandLine.words)) {
    describedRecords.push(
      ...await (namesFile(io, argument)
        ? servicesOfFile(argument, options)
        : describeRunningServices(argument)),
    );
  }
  return describedRecords;
}

async function servicesOfFile(file: string, options: DescribeOptions): Promise<readonly DescribedRecord[]> {
  const services = await describeFile<Omit<Description, "node">>(file, options);
  return services.map((service) => ({
    name: service.name,
    version: service.version,
    metadata: {},
    nodes: [],
    endpoints: service.endpoints.map((endpoint) => ({
      name: endpoint.name,
      request: null,
      response: null,
      metadata: metadataOf(endpoint),
    })),
    describe: { ...service, node: "" },
  }));
}
