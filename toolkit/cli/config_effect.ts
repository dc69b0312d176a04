/**
 * Tells the operator what the running services make of a change by `muon config`. Only they know the schema.
 *
 * @module
 */

import { IGNORED_FACT, STORE_FACT, versionNote } from "../../os/config/live.ts";
import { BUCKET } from "../../os/config/store.ts";
import { isWithin } from "../../os/config/tree.ts";
import { askEach, placesOf } from "../../os/nodes/places.ts";
import { type ResourceReport, type ServiceRecord, sleep } from "../../plugin.ts";
import { until } from "../../runtime/mesh/phases.ts";
import { abortAfter } from "../../runtime/system/clock.ts";
import { nearest } from "../../runtime/util/suggest.ts";
import { readUsage } from "../inspect/resources.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { COMMON_FLAGS, Io } from "./command.ts";
import { writeNote } from "./errors.ts";
import { describeRecord } from "./nodes.ts";
import { isMuon } from "./other_backends.ts";
import { allServices } from "./services.ts";

type Line = CommandLine<typeof COMMON_FLAGS>;
type Facts = ResourceReport["facts"];

/** How long the nodes have to read a change, and the pause between two questions, in ms. Some stores are polled. */
const WAIT = { most: 3_000, pause: 100 } as const;
/** How long a node that does not report its version has to read a change, in ms. */
const UNCONFIRMED = 500;
/** How long the registry and the nodes have to respond, in ms, unless `--timeout` is set. */
const PATIENCE = 2_000;

/** A change that the store has accepted. */
export interface Change {
  /** `shop`, or `shop@staging`. */
  readonly layer: string;
  /** The layer's version after the change. */
  readonly version: number;
  /** The settings that were set or removed. */
  readonly paths: readonly string[];
  /** Those of them that have a value in the store now. */
  readonly stored: readonly string[];
  /** The services that read another store, and have a note of their own. */
  readonly elsewhere: ReadonlySet<string>;
}

/** What one node does with a change. `what` follows the name of its service. */
interface Effect {
  readonly what: string;
  readonly next?: string;
}

/** Writes to stderr what each service now uses, or why it ignores the change. It never fails. */
export async function noteEffect(io: Io, line: Line, change: Change): Promise<void> {
  const config = change.layer.split("@")[0]!;
  using deadline = abortAfter(line.system.clock, WAIT.most + (line.flags.timeout ?? PATIENCE));
  const signal = AbortSignal.any([io.signal, deadline.signal]);
  const asking = line.registry().then(async (registry) => {
    const records = (await allServices(registry, signal)).flatMap(({ records }) => records)
      .filter((record) => isMuon(record) && !change.elsewhere.has(record.name));
    return await Promise.all(records.map((record) => effectsIn(line, record, { config, change, signal })));
  });
  const all = await until(signal, asking).catch((): undefined => undefined);
  if (all === undefined) {
    return writeNote(
      io,
      "The change is stored, but the services could not be asked what they use",
      "muon doctor",
    );
  }
  const notes = all.flat().sort((a, b) => `${a.service} ${a.what}` < `${b.service} ${b.what}` ? -1 : 1);
  for (const [note, same] of Map.groupBy(notes, ({ service, what }) => `${service} ${what}`)) {
    const { service, next } = same[0]!;
    const nodes = new Set(notes.filter((one) => one.service === service).map(({ node }) => node)).size;
    writeNote(io, nodes === 1 ? note : `${note} (${same.length} of ${nodes} nodes)`, next);
  }
  if (notes.length > 0 || change.elsewhere.size > 0) return;
  writeNote(
    io,
    `No running service uses the config ${change.layer}`,
    config === "muon.calls"
      ? "a service reads it only with the option policy: livePolicy()"
      : "muon get SERVICE shows the configs of a service",
  );
}

/** Asks the nodes of one version of a service. One node is enough to learn that it has no such config. */
async function effectsIn(
  line: Line,
  record: ServiceRecord,
  { config, change, signal }: {
    readonly config: string;
    readonly change: Change;
    readonly signal: AbortSignal;
  },
): Promise<readonly (Effect & { readonly service: string; readonly node: string })[]> {
  const { clock } = line.system;
  const began = clock.now();
  const resource = `config ${config}`;
  const { node: responding, resources, error } = await readUsage(line, record, signal, [resource]);
  const described = responding === undefined
    ? (await describeRecord(line, record, signal)).describe
    : undefined;
  if (described === null && error !== undefined) {
    return [{ what: `could not be asked: ${error}`, next: "muon doctor", service: record.name, node: "" }];
  }
  if (!(described?.uses ?? resources.map(({ name }) => name)).includes(resource)) return [];
  const effects = await askEach(placesOf([record]), async ({ node }) => {
    for (;; await sleep(clock, WAIT.pause, { signal })) {
      const { resources, error } = await readUsage(line, { ...record, nodes: [node] }, signal, [resource]);
      const reports = resources.filter(({ name }) => name === resource);
      const facts = reports.flatMap(({ facts }) => facts);
      const waited = clock.now() - began;
      const found = facts.length === 0
        ? [{ what: `does not show its settings${reasonText(error ?? reports[0]?.problem)}` }]
        : effectsOf(facts, { change, waited, service: record.name });
      if (found !== undefined) {
        return found.map((effect) => ({ ...effect, service: record.name, node: node.id }));
      }
    }
  });
  return effects.flat();
}

/** Reads a node's report of the config. Returns `undefined` if the node should be asked again. */
function effectsOf(
  facts: Facts,
  { change, waited, service }: { readonly change: Change; readonly waited: number; readonly service: string },
): readonly Effect[] | undefined {
  const source = `kv ${BUCKET}/${change.layer}`;
  const versions = facts.findLast(({ name }) => name === STORE_FACT)?.note?.split(", ");
  const prefix = versionNote(change.layer, "");
  const version = versions?.find((one) => one.startsWith(prefix))?.slice(prefix.length);
  const next = `muon get ${service}`;
  // The node runs in another environment.
  if (versions !== undefined && version === undefined) return [];
  if (version === undefined ? waited < UNCONFIRMED : Number(version) < change.version) {
    return waited < WAIT.most ? undefined : [{ what: "has not read the change yet", next }];
  }
  const ignored = facts.find(({ name, note }) => name === IGNORED_FACT && note === source);
  const settings = facts.filter(({ name }) => name !== IGNORED_FACT && name !== STORE_FACT);
  const isFromStore = ({ note }: Facts[number]): boolean =>
    note === source || note?.startsWith(`${source},`) === true;
  if (
    versions === undefined && change.layer.includes("@") && ignored === undefined &&
    !settings.some(isFromStore)
  ) {
    return [{ what: "uses nothing of this environment, and does not tell its own", next }];
  }
  const effects = change.paths.flatMap((path): Effect[] => {
    const used = settings.filter(({ name }) => isWithin(name, path) || isWithin(path, name));
    const isStored = change.stored.includes(path);
    if (used.length > 0) {
      return used.map((fact) => {
        const setting = `${fact.name}=${fact.value}`;
        if (isFromStore(fact) || ignored !== undefined) return { what: `uses ${setting}` };
        return { what: `uses ${setting} from ${fact.note}${isStored ? ", and not the stored value" : ""}` };
      });
    }
    // A long report is cut, and an ignored change has its own reason.
    if (!facts.some(({ name }) => name === STORE_FACT) || ignored !== undefined) return [];
    if (!isStored) return [{ what: `no longer has ${path}` }];
    const hint = nearest(path, settings.map(({ name }) => name));
    return [{
      what: `ignores ${path}: its schema has no such setting`,
      next: hint ? `did you mean ${hint}?` : next,
    }];
  });
  const all = ignored === undefined ? effects : [{ what: `ignores a change: ${ignored.value}` }, ...effects];
  return all.length === 0
    ? [{ what: "has read the change", next }]
    : [...new Map(all.map((one) => [one.what, one])).values()];
}

function reasonText(reason: string | undefined): string {
  return reason === undefined ? "" : `: ${reason}`;
}
