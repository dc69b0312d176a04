/**
 * Notes for a command that uses another broker or store than the running services, and so has no effect on them.
 *
 * @module
 */

import { STORE_FACT } from "../../os/config/live.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { placeName } from "../../runtime/events/broker_name.ts";
import { until } from "../../runtime/mesh/phases.ts";
import { withOtherBrokers } from "../../runtime/service/mesh_warnings.ts";
import { localStoreId } from "../../runtime/service/one_host.ts";
import { splitUrl } from "../../runtime/plugin/plugin.ts";
import { abortAfter } from "../../runtime/system/clock.ts";
import { readUsage } from "../inspect/resources.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "./command.ts";
import { writeNote } from "./errors.ts";
import { describeRecord } from "./nodes.ts";
import { allServices } from "./services.ts";

type Line = CommandLine<typeof COMMON_FLAGS>;

/** How long a note may delay its command, in ms, unless `--timeout` is set. */
const PATIENCE = 1_000;
/** The name of the store in the default file. */
const DEFAULT_STORE = "sqlite";

/** Names the services that use another kind of broker. Their records do not have the broker's address. */
export async function noteOtherBrokers(io: Io, line: Line): Promise<void> {
  // The command itself reports a broker that cannot be opened.
  const broker = await line.broker().catch((): undefined => undefined);
  if (broker === undefined) return;
  const { name } = broker;
  await withRecords(io, line, (records) => {
    for (const [other, services] of withOtherBrokers(records, name)) {
      writeNote(
        io,
        `This command uses the broker ${name}, but these services use ${other}: ${[...services].join(", ")}`,
        "to reach their events, run it with the same MUON_BROKER or --broker as the services",
      );
    }
  });
}

/** Names the services that read a config from another store than the one at `url`, and returns them. */
export async function noteOtherStores(
  io: Io,
  line: Line,
  { config, url }: { readonly config: string; readonly url: string },
): Promise<ReadonlySet<string>> {
  const own = storeName(url);
  if (own === undefined) return new Set();
  const others = new Map<string, Set<string>>();
  await withRecords(io, line, (records, signal) =>
    Promise.all(
      records.filter(isMuon).map(async (record) => {
        const store = await otherStoreOf(line, record, { config, own, signal });
        if (store === undefined) return;
        others.set(store, (others.get(store) ?? new Set<string>()).add(record.name));
      }),
    ));
  for (const [other, services] of others) {
    writeNote(
      io,
      `This command uses the store ${own}, but these services use ${other}: ${
        [...services].sort().join(", ")
      }`,
      "to change their settings, run it with the same MUON_KV or --kv as the services",
    );
  }
  return new Set([...others.values()].flatMap((services) => [...services]));
}

/** Describes the store from which a service reads a config, if that store is known to differ from `own`. */
async function otherStoreOf(
  line: Line,
  record: ServiceRecord,
  { config, own, signal }: { readonly config: string; readonly own: string; readonly signal: AbortSignal },
): Promise<string | undefined> {
  const resource = `config ${config}`;
  const { resources } = await readUsage(line, record, signal);
  const report = resources.find(({ name }) => name === resource);
  const url = report?.facts.findLast(({ name }) => name === STORE_FACT)?.value;
  if (url !== undefined && storeName(url) !== DEFAULT_STORE) {
    return storeName(url) === own ? undefined : storeName(url);
  }
  // Nodes of other users and of earlier releases do not report the store, but their metadata identifies a default file.
  if (report === undefined) {
    const { describe } = await describeRecord(line, record, signal);
    if (!describe?.uses?.includes(resource)) return undefined;
  }
  const files = record.nodes.flatMap(({ metadata }): string | string[] => metadata.muon_local_store ?? []);
  if (own !== DEFAULT_STORE) return files.length > 0 ? DEFAULT_STORE : undefined;
  if (files.length === 0) return url === undefined ? "another store" : undefined;
  return files.includes(localStoreId(line.system.platform))
    ? undefined
    : "the default file of another user or host";
}

/** Whether a service has nodes of muon. */
export function isMuon({ nodes }: ServiceRecord): boolean {
  return nodes.some(({ metadata }) => metadata.server === "muon");
}

/** Names a store without its credentials. Returns `undefined` for `muon:`, because `muon os` may use any store. */
function storeName(url: string): string | undefined {
  const { name, address } = splitUrl(url);
  return name === "muon" ? undefined : placeName(name, address);
}

/** Runs a check on the records of all services, and gives up if it fails or takes too long. */
async function withRecords(
  io: Io,
  line: Line,
  check: (records: readonly ServiceRecord[], signal: AbortSignal) => unknown,
): Promise<void> {
  using deadline = abortAfter(line.system.clock, line.flags.timeout ?? PATIENCE);
  const signal = AbortSignal.any([io.signal, deadline.signal]);
  const checking = line.registry()
    .then((registry) => allServices(registry, signal))
    .then((services) => check(services.flatMap(({ records }) => records), signal));
  // A note is only advice, so the command must also work without the registry.
  await until(signal, checking).catch(() => {});
}
