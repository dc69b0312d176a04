/** `muon check` */
import { placesOf, processKey } from "../../../os/nodes/places.ts";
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
import { describeRecord, eachNode } from "../nodes.ts";
import { readServices, saveServices, stableForm } from "../saved_services.ts";
import { allServices, findService } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";

type Line = CommandLine<typeof COMMON_FLAGS>;
type Described = Omit<Description, "node">;

/** An old and a new version of a service. */
interface Pair {
  readonly before: Described;
  readonly after: Described;
  /** Whether no file has the service any more. `after` then has only its name. @default {false} */
  readonly isRemoved?: boolean;
}

/** A change that breaks callers or stored data. */
interface Finding {
  readonly service: string;
  /** The endpoint, or what holds the data: `topic renewal.due`. */
  readonly endpoint: string;
  /** Set if the change breaks stored data. */
  readonly data?: Omit<DataChange, "reason">;
  /** What changed: `input.note is required now`. */
  readonly what: string;
  /** Versions of the service, the old and the new one. */
  readonly versions: readonly [string, string];
  /** Who calls it now. */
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
    const { save, against } = line.flags;
    const isOffline = (save ?? against) !== undefined;
    const { pairs, alone, checked } =
      await (isOffline ? pairsWithSaved(io, line, against) : pairsWithRunning(io, line));
    const accepted = line.flags.accept?.split(",").map((name) => name.trim()) ?? [];
    const findings = [
      ...isOffline ? findingsIn(pairs) : await withCallers(io, line, findingsIn(pairs)),
      ...pairs.flatMap((pair) => dataFindings(pair, accepted)),
    ];
    if (io.json) {
      io.out(`${jsonLine(findings)}\n`);
      for (const pair of pairs) {
        for (const warning of warningsOf(pair, accepted)) writeNote(io, `${titleOf(pair)}: ${warning}`);
      }
    } else report(io, { pairs, alone, findings, accepted, against });
    for (const service of checked) writeEditionAdvice(io, service);
    const cannotStart = checked.some(({ edition, editionRows }) =>
      edition !== undefined && editionRows !== undefined
    );
    if (findings.length > 0 || isOffline && cannotStart) return 1;
    if (save !== undefined) {
      await saveServices(save, checked);
      if (!io.json) io.out(`${save} describes ${clean(checked.map(({ name }) => name).join(", "))}\n`);
    }
    return 0;
  },
});

/** What to compare, and what there is nothing to compare with. */
interface Compared {
  readonly pairs: readonly Pair[];
  readonly alone: readonly Described[];
  /** The services of the file, or the newest running version of the service. */
  readonly checked: readonly Described[];
}

async function pairsWithRunning(io: Io, line: Line): Promise<Compared> {
  const [word, extra] = line.words;
  const named = word === undefined && io.guest === undefined ? await projectFiles("dev") : [];
  if (word === undefined && named.length === 0) {
    throw wrongUse("Which file or service? Write it after check", "muon check orders.ts");
  }
  if (extra !== undefined) {
    throw wrongUse(`check takes one file or service, but also got ${extra}`, "muon help check");
  }
  return word === undefined
    ? await pairsOfFiles(io, line, await requireEntries(named, ({ message }) => writeNote(io, message)))
    : namesFile(io, word)
    ? await pairsOfFiles(io, line, [word])
    : await pairsOfService(io, line, word);
}

async function pairsWithSaved(io: Io, line: Line, against: string | undefined): Promise<Compared> {
  const saved = against === undefined
    ? undefined
    : await readServices(against, `muon check --save ${against}`);
  const named = line.words.length > 0 ? line.words : await projectFiles("dev");
  const checked: Described[] = [];
  for (const file of await requireEntries(named, ({ message }) => writeNote(io, message))) {
    checked.push(...await servicesOfEntry(file, describing(io, line)));
  }
  if (saved === undefined) return { pairs: [], alone: [], checked };
  const services = stableForm(checked);
  const pairs = saved.flatMap((before): Pair | Pair[] => {
    const { name, version } = before;
    const versions = services.filter((service) => service.name === name);
    if (versions.length === 0) {
      // A service describes the buckets of its whole process, which other services may still declare.
      const buckets = services.flatMap((service) => service.buckets ?? [])
        .filter((bucket) => before.buckets?.some((old) => old.name === bucket.name));
      return {
        before,
        after: { name, version: "removed", endpoints: [], subscriptions: [], buckets },
        isRemoved: true,
      };
    }
    // A project may run two versions of a service side by side.
    const same = versions.filter((service) => service.version === version);
    return (same.length > 0 ? same : versions).map((after) => ({ before, after }));
  });
  return { pairs, alone: services.filter(({ name }) => !saved.some((old) => old.name === name)), checked };
}

/** Describes the entry file of a process or of a Worker. */
async function servicesOfEntry(file: string, options: DescribeOptions): Promise<readonly Described[]> {
  try {
    return await describeFile<Described>(file, options);
  } catch (asProcess) {
    return await describeFile<Described>(file, { ...options, isWorker: true }).catch((asWorker) => {
      const hasCrashed = (error: unknown): boolean => Object(error).status === "failed_precondition";
      throw hasCrashed(asProcess) && !hasCrashed(asWorker) ? asProcess : asWorker;
    });
  }
}

function describing({ signal }: Io, { flags, system }: Line): DescribeOptions {
  return { flag: "--describe", signal, timeout: flags.timeout, clock: system.clock };
}

async function pairsOfFiles(io: Io, line: Line, files: readonly string[]): Promise<Compared> {
  const services: Described[] = [];
  for (const file of files) services.push(...await describeFile<Described>(file, describing(io, line)));
  const registry = await line.registry();
  const others = (await allServices(registry, io.signal)).filter(({ name }) =>
    !services.some((own) => own.name === name)
  );
  const shared = new Set(placesOf(others.flatMap(({ records }) => records)).map(processKey));
  const pairs: Pair[] = [];
  const alone: Described[] = [];
  for (const after of services) {
    const records = await registry.getService(after.name, { signal: io.signal });
    if (records.length === 0) alone.push(after);
    for (const [at, before] of (await describeAll(io, line, records)).entries()) {
      const isShared = placesOf([records[at]!]).some((place) => shared.has(processKey(place)));
      pairs.push({ before: isShared ? withOwnBuckets({ before, after }) : before, after });
    }
  }
  return { pairs, alone, checked: services };
}

/** A node describes the buckets of its whole process. Those that its service does not name may belong to the other services. */
function withOwnBuckets({ before, after }: Pair): Described {
  const buckets = before.buckets?.filter(({ kind, name }) =>
    before.uses?.includes(`${kind === "table" ? kind : "kv"} ${name}`) ||
    after.buckets?.some((now) => now.name === name)
  );
  return { ...before, buckets };
}

async function pairsOfService(io: Io, line: Line, name: string): Promise<Compared> {
  const versions = await describeAll(io, line, await findService(await line.registry(), name, io.signal));
  const pairs = versions.slice(1).map((after, at) => ({ before: versions[at]!, after }));
  return { pairs, alone: versions.length === 1 ? versions : [], checked: versions.slice(-1) };
}

async function describeAll(
  io: Io,
  line: Line,
  records: readonly ServiceRecord[],
): Promise<readonly Described[]> {
  const described = await Promise.all(records.map((record) => describeRecord(line, record, io.signal)));
  return described.map(({ name, version, describe }) => {
    if (describe !== null) return describe;
    throw new CommandError(`Cannot check ${name} ${version}: its nodes do not respond, or have no schemas`, {
      next: `muon health ${name}`,
      status: "unavailable",
    });
  });
}

function findingsIn(pairs: readonly Pair[]): readonly Finding[] {
  return pairs.flatMap(({ before, after, isRemoved }) => {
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

async function withCallers(io: Io, line: Line, found: readonly Finding[]): Promise<readonly Finding[]> {
  if (found.length === 0) return [];
  const callers = await callersOf(io, line);
  return found.map((one) => ({ ...one, callers: callers.get(`${one.service} ${one.endpoint}`) ?? [] }));
}

function dataFindings({ before, after }: Pair, accepted: readonly string[]): readonly Finding[] {
  const changes = dataChanges(before, after).breaking.filter(({ name }) => !accepted.includes(name));
  return changes.map(({ reason, ...data }): Finding => ({
    service: after.name,
    endpoint: `${data.kind} ${data.name}`,
    data,
    what: reason,
    versions: [before.version, after.version],
    callers: [],
  }));
}

/** Returns what the user should know, although it does not fail the check. */
function warningsOf(pair: Pair, accepted: readonly string[]): readonly string[] {
  const { breaking, warnings } = dataChanges(pair.before, pair.after);
  return [
    ...Array.from(notCompared(pair), (value) => `${value} is not compared: it has no JSON Schema`),
    ...lostGuards(pair).map((endpoint) => `${endpoint} has lost its last guard, so anyone can call it`),
    ...warnings,
    ...breaking.filter(({ name }) => accepted.includes(name))
      .map(({ kind, name, reason }) => `${kind} ${name}: ${reason} (accepted)`),
  ];
}

/** Returns the methods that had a guard, and have none now. `allowPublic` has no description, and shows as `ignoresToken`. */
function lostGuards({ before, after }: Pair): readonly string[] {
  const hasGuard = (method: Described["endpoints"][number]): boolean =>
    method.guards !== undefined || method.ignoresToken === true;
  const guarded = new Set(before.endpoints.filter(hasGuard).map(({ name }) => name));
  return after.endpoints.filter((method) => guarded.has(method.name) && !hasGuard(method)).map(({ name }) =>
    name
  );
}

/** Says how to make a change safely. */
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
    const stored = data.kind === "topic"
      ? "waiting events would become dead letters"
      : "reads of stored values would fail";
    return `${stored}: let the schema take the old form too, with a default or a union`;
  }
  return data.kind === "topic"
    ? "keep the old subscription until muon events shows nothing in its queue or for later"
    : "keep the old name, or declare both names until you have copied the values";
}

function titleOf({ before, after }: Pair): string {
  return `${clean(after.name)} ${clean(before.version)} → ${clean(after.version)}`;
}

/** Routes for plain HTTP that are gone, or have another path. */
function changedRoutes(before: Described, after: Described) {
  return before.endpoints.flatMap(({ name, http }) => {
    const now = after.endpoints.find((endpoint) => endpoint.name === name);
    if (http === undefined || now === undefined || now.http === http) return [];
    return [{ endpoint: name, path: "http", reason: `was ${http}, and is ${now.http ?? "gone"} now` }];
  });
}

/** Returns the values whose schema in one of the versions cannot be converted: `Catalog.Find output`. */
function notCompared({ before, after }: Pair): ReadonlySet<string> {
  const isEmpty = (schema: Schema | null) => schema !== null && Object.keys(schema).length === 0;
  const pathsOf = (method: EndpointDescription) => [
    ...(["input", "output"] as const).filter((side) => isEmpty(method[side]) && !isVoid(method, side)),
    ...Object.entries(method.errors ?? {}).filter(([, { data }]) => isEmpty(data))
      .map(([type]) => `errors.${type}.data`),
  ];
  return new Set(before.endpoints.flatMap((old) => {
    const now = after.endpoints.find(({ name }) => name === old.name);
    return now === undefined ? [] : [old, now].flatMap(pathsOf).map((path) => `${old.name} ${path}`);
  }));
}

/** Who calls what, by service and endpoint: each process counts the calls that it makes. */
async function callersOf(io: Io, line: Line): Promise<ReadonlyMap<string, readonly string[]>> {
  const records = (await allServices(await line.registry(), io.signal)).flatMap((service) => service.records);
  const callers = new Map<string, Set<string>>();
  for (
    const { record, value } of await eachNode<Stats>(line, records, {
      endpoint: "Debug.Stats",
      signal: io.signal,
    })
  ) {
    const calls = readStats(value).calls.filter(({ from }) => from === undefined);
    for (const { service, endpoint } of calls) {
      const key = `${service} ${endpoint}`;
      callers.set(key, (callers.get(key) ?? new Set()).add(`${record.name} ${record.version}`));
    }
  }
  return new Map([...callers].map(([key, names]) => [key, [...names].sort()]));
}

function report(
  io: Io,
  { pairs, alone, findings, accepted, against }: Omit<Compared, "checked"> & {
    readonly against: string | undefined;
    readonly findings: readonly Finding[];
    readonly accepted: readonly string[];
  },
): void {
  const { green, red, yellow, dim } = styleOf(io);
  const reason = against === undefined ? "no other version is running" : `it is not in ${against}`;
  for (const { name, version } of alone) {
    io.out(
      `${yellow("!")} ${clean(name)} ${clean(version)}: nothing to compare, ${reason}\n`,
    );
  }
  for (const { before, after } of pairs) {
    const title = titleOf({ before, after });
    const own = findings.filter(({ service, versions: [from, to] }) =>
      service === after.name && from === before.version && to === after.version
    );
    if (own.length === 0) io.out(`${green("✓")} ${title}: breaks no caller\n`);
    else io.out(`${red("✗")} ${title}\n`);
    for (const { endpoint, data, what, callers } of own) {
      const by = callers.length === 0 ? "" : dim(`  called by ${clean(callers.join(", "))}`);
      io.out(`    ${clean(endpoint)}${data === undefined ? "" : ":"} ${clean(what)}${by}\n`);
    }
    for (const warning of warningsOf({ before, after }, accepted)) {
      io.out(`    ${yellow("!")} ${clean(warning)}\n`);
    }
  }
  for (const advice of new Set(findings.map(adviceFor))) io.err(`    → ${advice}\n`);
  if (against !== undefined && findings.length > 0) {
    io.err(`    → if you intend these changes, replace --against with --save once\n`);
  }
  const names = new Set(findings.flatMap(({ data }) => data?.name ?? []));
  if (names.size > 0) {
    const list = clean([...accepted, ...names].join(","));
    io.err(`    → once no such data is left, add --accept ${list}: docs/guides/versions.md#stored-data\n`);
  }
}
