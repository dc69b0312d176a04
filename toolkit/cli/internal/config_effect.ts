/**
 * Reports to the operator how the running services react to a change by `muon config`. The services must be queried,
 * because only they know the config's schema.
 *
 * @module
 */

import { IGNORED_FACT, STORE_FACT, versionNote } from "../../../os/config/live.ts";
import { CONFIG_BUCKET } from "../../../os/config/store.ts";
import { isWithin } from "../../../os/config/tree.ts";
import { queryEachNode, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import { type ResourceReport, type ServiceRecord, sleep } from "../../../plugin.ts";
import { until } from "../../../runtime/base/system/phases.ts";
import { abortAfter } from "../../../runtime/base/system/clock.ts";
import { nearest } from "../../../runtime/base/util/suggest.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "../command.ts";
import { writeNote } from "./errors.ts";
import { describeRecord } from "../nodes.ts";
import { hasMuonNodes } from "./other_backends.ts";
import { allServiceRecords } from "../services.ts";

type ConfigCommandLine = CommandLine<typeof COMMON_FLAGS>;
type ResourceFacts = ResourceReport["facts"];

/**
 * `timeout`: how long to wait for the nodes to read a change. `interval`: the interval at which each node is queried. Both
 * are in ms. The wait is needed because nodes only poll some stores, as seldom as every 5 s.
 */
const CHANGE_POLL_TIMES = { timeout: 6_000, interval: 100 } as const;
/** How long to wait for a node that does not report which config version it has read, in ms. */
const UNCONFIRMED_READ_DELAY = 500;
/** The timeout for responses of the registry and the nodes if `--timeout` is not set, in ms. */
const DEFAULT_TIMEOUT = 2_000;

/** A change of a config that the store has accepted. */
export interface ConfigChange {
  /** The name of the changed config layer, such as `shop` or `shop@staging`. */
  readonly layerName: string;
  /** The layer's version after the change. */
  readonly version: number;
  /** The settings that were set or removed. */
  readonly changedPaths: readonly string[];
  /** The paths of the settings that have a value in the store after the change. */
  readonly storedPaths: readonly string[];
  /** The services that read a different store. They are reported separately. */
  readonly servicesWithOtherStore: ReadonlySet<string>;
}

/** How one node reacts to a change. `what` is the text that is printed after the name of the node's service. */
interface ChangeEffect {
  readonly what: string;
  readonly next?: string;
  /** Whether the node uses the config, and has not taken the change. @default {false} */
  readonly isRefusal?: boolean;
}

/**
 * Writes to stderr which values each service uses after a change, or why the service ignores the change. It never
 * fails.
 *
 * @returns `false` if a running node with the config is known not to use the change.
 */
export async function reportConfigEffect(
  io: Io,
  commandLine: ConfigCommandLine,
  change: ConfigChange,
): Promise<boolean> {
  const configName = change.layerName.split("@")[0]!;
  using deadline = abortAfter(
    commandLine.system.clock,
    CHANGE_POLL_TIMES.timeout + (commandLine.flags.timeout ?? DEFAULT_TIMEOUT),
  );
  const signal = AbortSignal.any([io.signal, deadline.signal]);
  const effectsPromise = commandLine.registry().then(async (registry) => {
    const records = (await allServiceRecords(registry, signal)).filter((record) =>
      hasMuonNodes(record) && !change.servicesWithOtherStore.has(record.name)
    );
    return await Promise.all(
      records.map((record) => queryEffects(commandLine, record, { config: configName, change, signal })),
    );
  });
  const effectsPerRecord = await until(signal, effectsPromise).catch((): undefined => undefined);
  if (effectsPerRecord === undefined) {
    writeNote(io, "The change is stored, but the services could not be asked what they use", "muon doctor");
    return change.servicesWithOtherStore.size === 0;
  }
  const effects = effectsPerRecord.flat().sort((a, b) =>
    `${a.service} ${a.what}` < `${b.service} ${b.what}` ? -1 : 1
  );
  for (
    const [effectMessage, sameEffects] of Map.groupBy(
      effects,
      ({ service: serviceName, what: effectText }) => `${serviceName} ${effectText}`,
    )
  ) {
    const { service: serviceName, next: advice } = sameEffects[0]!;
    const nodeCount = new Set(
      effects.filter((effect) => effect.service === serviceName).map(({ node }) => node),
    ).size;
    writeNote(
      io,
      nodeCount === 1 ? effectMessage : `${effectMessage} (${sameEffects.length} of ${nodeCount} nodes)`,
      advice,
    );
  }
  if (change.servicesWithOtherStore.size > 0) return false;
  if (effects.length > 0) return !effects.some(({ isRefusal }) => isRefusal);
  writeNote(
    io,
    `No running service uses the config ${change.layerName}`,
    configName === "muon.calls"
      ? "a service reads it only with the option policy: livePolicy()"
      : "muon get SERVICE shows the configs of a service",
  );
  return true;
}

/**
 * Queries the nodes of one version of a service for the effect of a change. If the first node does not use the config,
 * the others are not queried.
 */
async function queryEffects(
  commandLine: ConfigCommandLine,
  record: ServiceRecord,
  { config: configName, change, signal }: {
    readonly config: string;
    readonly change: ConfigChange;
    readonly signal: AbortSignal;
  },
): Promise<readonly (ChangeEffect & { readonly service: string; readonly node: string })[]> {
  const { clock } = commandLine.system;
  const startedAt = clock.now();
  const resourceName = `config ${configName}`;
  const { node: respondingNodeId, resources, error: errorMessage } = await readResourceUsage(
    commandLine,
    record,
    signal,
    [
      resourceName,
    ],
  );
  const description = respondingNodeId === undefined
    ? (await describeRecord(commandLine, record, signal)).describe
    : undefined;
  if (description === null && errorMessage !== undefined) {
    return [{
      what: `could not be asked: ${errorMessage}`,
      next: "muon doctor",
      service: record.name,
      node: "",
    }];
  }
  if (!(description?.uses ?? resources.map(({ name }) => name)).includes(resourceName)) return [];
  const effects = await queryEachNode(registeredNodesOf([record]), async ({ node }) => {
    for (;; await sleep(clock, CHANGE_POLL_TIMES.interval, { signal })) {
      const { resources, error: errorMessage } = await readResourceUsage(
        commandLine,
        { ...record, nodes: [node] },
        signal,
        [
          resourceName,
        ],
      );
      const resourceReports = resources.filter(({ name }) => name === resourceName);
      const resourceFacts = resourceReports.flatMap(({ facts: resourceFacts }) => resourceFacts);
      const waitedMs = clock.now() - startedAt;
      const nodeEffects = resourceFacts.length === 0
        ? [{
          what: `does not show its settings${reasonSuffixOf(errorMessage ?? resourceReports[0]?.problem)}`,
        }]
        : effectsOf(resourceFacts, { change, waited: waitedMs, service: record.name });
      if (nodeEffects !== undefined) {
        return nodeEffects.map((effect) => ({ ...effect, service: record.name, node: node.id }));
      }
    }
  });
  return effects.flat();
}

/**
 * Derives the effects of a change from a node's report about the config. Returns `undefined` if the node should be
 * queried again.
 */
function effectsOf(
  resourceFacts: ResourceFacts,
  { change, waited: waitedMs, service: serviceName }: {
    readonly change: ConfigChange;
    readonly waited: number;
    readonly service: string;
  },
): readonly ChangeEffect[] | undefined {
  const layerSourceLabel = `kv ${CONFIG_BUCKET}/${change.layerName}`;
  const layerVersionTexts = resourceFacts.findLast(({ name }) => name === STORE_FACT)?.note?.split(", ");
  const layerVersionPrefix = versionNote(change.layerName, "");
  const versionReadByNodeText = layerVersionTexts?.find((versionText) =>
    versionText.startsWith(layerVersionPrefix)
  )?.slice(
    layerVersionPrefix.length,
  );
  const advice = `muon get ${serviceName}`;
  // A node that does not list this layer runs in another environment, so the change has no effect there.
  if (layerVersionTexts !== undefined && versionReadByNodeText === undefined) return [];
  if (
    versionReadByNodeText === undefined
      ? waitedMs < UNCONFIRMED_READ_DELAY
      : Number(versionReadByNodeText) < change.version
  ) {
    return waitedMs < CHANGE_POLL_TIMES.timeout
      ? undefined
      : [{ what: "has not read the change yet", next: advice, isRefusal: true }];
  }
  const ignoredChangeFact = resourceFacts.find(({ name, note: sourceNote }) =>
    name === IGNORED_FACT && sourceNote === layerSourceLabel
  );
  const settingFacts = resourceFacts.filter(({ name }) => name !== IGNORED_FACT && name !== STORE_FACT);
  const isFromStore = ({ note: sourceNote }: ResourceFacts[number]): boolean =>
    sourceNote === layerSourceLabel || sourceNote?.startsWith(`${layerSourceLabel},`) === true;
  if (
    layerVersionTexts === undefined && change.layerName.includes("@") && ignoredChangeFact === undefined &&
    !settingFacts.some(isFromStore)
  ) {
    return [{ what: "uses nothing of this environment, and does not tell its own", next: advice }];
  }
  const effects = change.changedPaths.flatMap((settingPath): ChangeEffect[] => {
    const affectedSettings = settingFacts.filter(({ name }) =>
      isWithin(name, settingPath) || isWithin(settingPath, name)
    );
    const isStored = change.storedPaths.includes(settingPath);
    if (affectedSettings.length > 0) {
      return affectedSettings.map((fact) => {
        const settingText = `${fact.name}=${fact.value}`;
        if (isFromStore(fact) || ignoredChangeFact !== undefined) return { what: `uses ${settingText}` };
        return {
          what: `uses ${settingText} from ${fact.note}${isStored ? ", and not the stored value" : ""}`,
          isRefusal: isStored,
        };
      });
    }
    // Do not report the setting as unknown if the node's report was truncated, or if the whole change was ignored,
    // which is reported with its own reason.
    if (!resourceFacts.some(({ name }) => name === STORE_FACT) || ignoredChangeFact !== undefined) return [];
    if (!isStored) return [{ what: `no longer has ${settingPath}` }];
    const suggestedSettingName = nearest(settingPath, settingFacts.map(({ name }) => name));
    return [{
      what: `ignores ${settingPath}: its schema has no such setting`,
      next: suggestedSettingName ? `did you mean ${suggestedSettingName}?` : advice,
      isRefusal: true,
    }];
  });
  const allEffects = ignoredChangeFact === undefined
    ? effects
    : [{ what: `ignores a change: ${ignoredChangeFact.value}`, isRefusal: true }, ...effects];
  return allEffects.length === 0
    ? [{ what: "has read the change", next: advice }]
    : [...new Map(allEffects.map((effect) => [effect.what, effect])).values()];
}

function reasonSuffixOf(reason: string | undefined): string {
  return reason === undefined ? "" : `: ${reason}`;
}
