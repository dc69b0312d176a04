/**
 * The services that `muon types` and `muon openapi` describe: running ones, or those of a source file.
 *
 * @module
 */

import type { Description } from "../../runtime/server/debug.ts";
import type { CommandLine } from "../process/command_line.ts";
import { metadataOf } from "../../web/gateway/unlisted_methods.ts";
import { type COMMON_FLAGS, type Io, wrongUse } from "./command.ts";
import { describeFile, type DescribeOptions } from "./describe_file.ts";
import { type DescribedRecord, describeRecord } from "./nodes.ts";
import { allServices, findService } from "./services.ts";
import { pathExists } from "./local_file.ts";

/**
 * Returns whether a command's argument names a source file instead of a service.
 *
 * @throws {CommandError} If the argument names a file that is missing, or if a remote user names a file.
 */
export function namesFile(io: Pick<Io, "guest">, word: string): boolean {
  if (!/[\\/]|\.[cm]?[jt]sx?$/.test(word)) return false;
  if (io.guest !== undefined) throw wrongUse("Files cannot be run here", "name a service that is running");
  if (!pathExists(word)) {
    throw wrongUse(`There is no file ${word}`, "check the path, or name a service that is running");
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
  line: CommandLine<typeof COMMON_FLAGS>,
): Promise<readonly DescribedRecord[]> {
  const { signal } = io;
  const describeRunningServices = async (name?: string) => {
    const registry = await line.registry();
    const records = name === undefined
      ? (await allServices(registry, signal)).flatMap((service) => service.records)
      : await findService(registry, name, signal);
    return await Promise.all(records.map((record) => describeRecord(line, record, signal)));
  };
  if (line.words.length === 0) return await describeRunningServices();
  const options = {
    flag: "--describe",
    signal,
    timeout: line.flags.timeout,
    clock: line.system.clock,
  } as const;
  const describedRecords: DescribedRecord[] = [];
  for (const word of new Set(line.words)) {
    describedRecords.push(
      ...await (namesFile(io, word) ? servicesOfFile(word, options) : describeRunningServices(word)),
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
