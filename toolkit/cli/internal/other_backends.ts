/**
 * Warns if a command uses a different broker or store than the running services, and so has no effect on them.
 *
 * @module
 */

import { STORE_FACT } from "../../../os/config/live.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { normalizedServerName } from "../../../runtime/events/operator.ts";
import { until } from "../../../runtime/base/system/phases.ts";
import { localStoreId } from "../../../runtime/service/local_store.ts";
import { splitUrl } from "../../../runtime/plugin/plugin.ts";
import { abortAfter } from "../../../runtime/base/system/clock.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "../command.ts";
import { writeNote } from "./errors.ts";
import { describeRecord } from "../nodes.ts";
import { allServices } from "../services.ts";

type CommandLineWithCommonFlags = CommandLine<typeof COMMON_FLAGS>;

/** The longest time for which these checks may delay the command if `--timeout` is not set, in ms. */
const CHECK_TIMEOUT = 1_000;
/** The name of the default store, which is a local SQLite file. */
const DEFAULT_STORE_NAME = "sqlite";

/**
 * Warns about the services that use a different kind of broker than the command. Addresses cannot be compared, because
 * the services' records do not have the broker's address.
 */
export async function warnOfOtherBrokers(io: Io, commandLine: CommandLineWithCommonFlags): Promise<void> {
  // Ignore a broker that cannot be opened, because the command itself reports that error.
  const broker = await commandLine.broker().catch((): undefined => undefined);
  if (broker === undefined) return;
  const { name: commandBrokerName } = broker;
  await runCheckOnRecords(io, commandLine, (records) => {
    for (const [otherBrokerName, serviceNames] of servicesWithOtherBrokers(records, commandBrokerName)) {
      writeNote(
        io,
        `This command uses the broker ${commandBrokerName}, but these services use ${otherBrokerName}: ${
          [...serviceNames].join(", ")
        }`,
        "to reach their events, run it with the same MUON_BROKER or --broker as the services",
      );
    }
  });
}

/** Returns the names of the services that use another broker than `broker`, by the name of their broker. */
export function servicesWithOtherBrokers(
  records: readonly ServiceRecord[],
  broker: string,
): ReadonlyMap<string, ReadonlySet<string>> {
  const servicesByBroker = new Map<string, Set<string>>();
  for (const { name, nodes } of records) {
    for (const { metadata } of nodes) {
      // Look only at muon's servers: subscriptions of the http broker are in the registry, too, but are not services.
      const nodeBroker = metadata?.server === "muon" ? metadata.broker : undefined;
      if (nodeBroker !== undefined && nodeBroker !== broker) {
        servicesByBroker.getOrInsert(nodeBroker, new Set()).add(name);
      }
    }
  }
  return servicesByBroker;
}

/** Warns about the services that read a config from a different store than the one at `url`, and returns their names. */
export async function warnOfOtherStores(
  io: Io,
  commandLine: CommandLineWithCommonFlags,
  { config: configName, url: storeUrl }: { readonly config: string; readonly url: string },
): Promise<ReadonlySet<string>> {
  const commandStoreName = storeNameOf(storeUrl);
  if (commandStoreName === undefined) return new Set();
  const servicesByStore = new Map<string, Set<string>>();
  await runCheckOnRecords(io, commandLine, (records, signal) =>
    Promise.all(
      records.filter(hasMuonNodes).map(async (record) => {
        const otherStoreName = await otherStoreLabelOf(commandLine, record, {
          config: configName,
          own: commandStoreName,
          signal,
        });
        if (otherStoreName === undefined) return;
        servicesByStore.set(
          otherStoreName,
          (servicesByStore.get(otherStoreName) ?? new Set<string>()).add(record.name),
        );
      }),
    ));
  for (const [otherStoreLabel, serviceNames] of servicesByStore) {
    writeNote(
      io,
      `This command uses the store ${commandStoreName}, but these services use ${otherStoreLabel}: ${
        [...serviceNames].sort().join(", ")
      }`,
      "to change their settings, run it with the same MUON_KV or --kv as the services",
    );
  }
  return new Set([...servicesByStore.values()].flatMap((serviceNames) => [...serviceNames]));
}

/**
 * Describes the store from which a service reads a config, if that store is known to differ from the command's store,
 * `own`.
 */
async function otherStoreLabelOf(
  commandLine: CommandLineWithCommonFlags,
  record: ServiceRecord,
  { config: configName, own: commandStoreName, signal }: {
    readonly config: string;
    readonly own: string;
    readonly signal: AbortSignal;
  },
): Promise<string | undefined> {
  const resourceName = `config ${configName}`;
  const { resources } = await readResourceUsage(commandLine, record, signal);
  const resourceReport = resources.find(({ name }) => name === resourceName);
  const storeUrl = resourceReport?.facts.findLast(({ name }) => name === STORE_FACT)?.value;
  if (storeUrl !== undefined && storeNameOf(storeUrl) !== DEFAULT_STORE_NAME) {
    return storeNameOf(storeUrl) === commandStoreName ? undefined : storeNameOf(storeUrl);
  }
  // Fall back to the nodes' metadata, which identifies a default file. Nodes of other users do not
  // report their store.
  if (resourceReport === undefined) {
    const { describe: description } = await describeRecord(commandLine, record, signal);
    if (!description?.uses?.includes(resourceName)) return undefined;
  }
  const localStoreIds = record.nodes.flatMap(({ metadata }): string | string[] =>
    metadata.muon_local_store ?? []
  );
  if (commandStoreName !== DEFAULT_STORE_NAME) {
    return localStoreIds.length > 0 ? DEFAULT_STORE_NAME : undefined;
  }
  if (localStoreIds.length === 0) return storeUrl === undefined ? "another store" : undefined;
  return localStoreIds.includes(localStoreId(commandLine.system.platform))
    ? undefined
    : "the default file of another user or host";
}

/** Returns whether any node of a service runs muon. */
export function hasMuonNodes({ nodes }: ServiceRecord): boolean {
  return nodes.some(({ metadata }) => metadata.server === "muon");
}

/**
 * Returns a name for a store that does not contain its credentials. Returns `undefined` for `muon:`, because `muon os`
 * may use any store.
 */
function storeNameOf(storeUrl: string): string | undefined {
  const { name, address } = splitUrl(storeUrl);
  return name === "muon" ? undefined : normalizedServerName(name, address);
}

/** Runs a check on the records of all services. If the check fails or takes too long, it is silently abandoned. */
async function runCheckOnRecords(
  io: Io,
  commandLine: CommandLineWithCommonFlags,
  check: (records: readonly ServiceRecord[], signal: AbortSignal) => unknown,
): Promise<void> {
  using deadline = abortAfter(commandLine.system.clock, commandLine.flags.timeout ?? CHECK_TIMEOUT);
  const signal = AbortSignal.any([io.signal, deadline.signal]);
  const pendingCheck = commandLine.registry()
    .then((registry) => allServices(registry, signal))
    .then((services) => check(services.flatMap(({ records }) => records), signal));
  // Ignore errors: the warning is only advice, and the command must also work without the registry.
  await until(signal, pendingCheck).catch(() => {});
}
