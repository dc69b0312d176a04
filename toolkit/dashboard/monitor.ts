/**
 * Looks at all services once a second, while somebody looks at the pages.
 *
 * @module
 */

import { BROKER_SERVICE } from "../../runtime/model/record/record.ts";
import { type CachedRegistry, createCachedRegistry } from "../../runtime/registry/cache.ts";
import type { CommandLine } from "../process/command_line.ts";
import { redactedError } from "../../web/gateway/outside_error.ts";
import type { Mesh } from "../../mod.ts";
import { type ServiceRecord, sleep, type Timer } from "../../plugin.ts";
import type { LetterList } from "../../runtime/model/event.ts";
import { hasProtocol, isDatabase } from "../../runtime/model/record/foreign_nodes.ts";
import { type Backlog, readBacklog } from "../inspect/backlog.ts";
import { registryFailure } from "../cli/check_records.ts";
import { isAlive, type NodeAnswer } from "../cli/nodes.ts";
import { brokersIn } from "../../runtime/broker/routes.ts";
import { readDeadLetters } from "../inspect/dead_letters.ts";
import type { LineWithTimeout } from "../inspect/describe_record.ts";
import { Descriptions } from "./descriptions.ts";
import { LiveFindings } from "./live_findings.ts";
import type { Line, Point, ServiceView, Update } from "./model.ts";
import { KeptPayloads } from "./payloads.ts";
import { KEPT, Series } from "./rates.ts";
import { Recordings } from "./recordings.ts";
import { KeptRequests } from "./requests.ts";
import { type Counted, type Counts, readStats } from "./stats.ts";
import { callTo, type Place, processOf, sample } from "./targets.ts";
import { Traces } from "./traces.ts";
import { sumOf, Traffic } from "./traffic.ts";
import { nodesOf, servicesOf } from "./views.ts";

/** Time between two looks, in ms. */
const INTERVAL = 1_000;
/** How long a node has to respond, in ms. */
const PATIENCE = 900;
/** Looks between two readings of the dead letters: if their number has changed, and always. */
const LETTERS = { every: 5, always: 30 } as const;
/** The waiting events are counted every so many ms at most, and for at most this share of the time. */
const BACKLOG = { every: 5_000, share: 0.05 } as const;
const NO_BACKLOG = { queues: [], scheduled: [], outboxes: [] } as const;
/** Log lines that are kept. */
const LINES = 500;
/** How long it goes on when the last page is closed, in ms: somebody may load it again. */
const GRACE = 3_000;

/**
 * Looks at all services, and tells everyone who listens. It asks each node once a second however many listen, and none if
 * nobody does.
 *
 * @example
 * ```ts
 * await using monitor = new Monitor(line);
 * using listening = monitor.listen((update) => console.log(update));
 * ```
 */
export class Monitor implements AsyncDisposable {
  /** What the services take and return. */
  readonly descriptions: Descriptions;
  /** The inputs and outputs of the latest calls. */
  readonly payloads: KeptPayloads = new KeptPayloads();
  /** The latest HTTP requests of the site. */
  readonly requests: KeptRequests;
  readonly #line: LineWithTimeout;
  readonly #listeners = new Set<(update: string) => void>();
  /** The parts that pages have. */
  #sent = new Map<string, { readonly part: unknown; readonly text: string }>();
  #history: Readonly<Record<string, Point>>[] = [];
  /** When it last looked, in ms on the steady clock; 0: not yet. */
  #looked = 0;
  /** Log lines that were not sent yet, and those that were. */
  #lines: Line[] = [];
  #log: readonly Line[] = [];
  #letters: { readonly size: number; readonly views: Update["letters"] } = { size: 0, views: [] };
  /** The events that wait, and when to count them again. */
  #backlog: { readonly view: Required<Update>["backlog"]; readonly stale: number } = {
    view: NO_BACKLOG,
    stale: 0,
  };
  /** The latest readings of both, also while they run or if they have failed. */
  #read: { letters: Promise<LetterList>; backlog: Promise<Backlog> } = {
    letters: Promise.resolve({ latest: [], topics: [] }),
    backlog: Promise.resolve({ ...NO_BACKLOG, unread: [] }),
  };
  #findings: LiveFindings;
  /** Nodes that do not show their backlog. They would log each request. */
  readonly #denying = new Set<string>();
  #records: readonly ServiceRecord[] = [];
  #services: readonly ServiceView[] = [];
  #series = new Series();
  #traffic = new Traffic();
  #traces = new Traces();
  #stop: AbortController | undefined;
  #leaving: Timer | undefined;
  #running: Promise<void> = Promise.resolve();

  /** @param requests Gets the requests that nodes have recorded. A gateway is no node, and adds its own. */
  constructor(line: CommandLine, requests: KeptRequests = new KeptRequests()) {
    this.requests = requests;
    this.#line = line as LineWithTimeout;
    this.#findings = new LiveFindings(line.system.clock);
    this.descriptions = new Descriptions(line);
  }

  /**
   * Calls back with an {@link Update} as JSON, now and each second.
   *
   * @returns Ends it when it is disposed.
   */
  listen(listener: (update: string) => void): Disposable {
    this.#leaving?.cancel();
    if (this.#stop === undefined) this.#start();
    else if (this.#looked > 0) listener(this.#everything());
    this.#listeners.add(listener);
    return {
      [Symbol.dispose]: () => {
        this.#listeners.delete(listener);
        if (this.#listeners.size > 0) return;
        this.#leaving?.cancel();
        this.#leaving = this.#line.system.clock.after(GRACE, () => this.#end());
      },
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#leaving?.cancel();
    this.#listeners.clear();
    this.#end();
    await this.#running;
  }

  #start(): void {
    this.#stop = new AbortController();
    const { signal } = this.#stop;
    this.#running = this.#running.then(() => this.#run(signal)).catch((error) => {
      const { detail } = redactedError(error);
      this.#send({ time: this.#line.system.clock.wall(), registry: { name: "", away: 0, error: detail } });
    });
  }

  #end(): void {
    this.#stop?.abort();
    this.#stop = undefined;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#line.system;
    this.#forget();
    const registry = await this.#line.registry();
    await using cache = createCachedRegistry({ registry, system: this.#line.system });
    const recordings = new Recordings(this.#line, {
      signal,
      to: {
        span: (trace, span) => {
          this.#traces.add(trace, span);
          this.#traffic.trace(span);
          this.requests.addAccount({ ...span, trace });
        },
        request: (request) => this.requests.add(request),
        payload: (span, payload) => this.payloads.add(span, payload),
        line: (line) => void this.#lines.push(line),
      },
    });
    for (let round = 0; !signal.aborted; round++) {
      const started = clock.now();
      try {
        await this.#look(cache, { signal, round, recordings });
      } catch (error) {
        if (signal.aborted) return;
        const failure = redactedError(error);
        this.#send({
          time: clock.wall(),
          registry: { name: registry.name, away: 0, error: failure.detail },
          findings: [registryFailure(registry, failure)],
        });
      }
      const left = INTERVAL - (clock.now() - started);
      await sleep(clock, Math.max(INTERVAL / 4, left), { signal }).catch(() => {});
    }
  }

  /** Begins anew: nobody has looked for a while, and the next difference would be of all that time. */
  #forget(): void {
    this.#looked = 0;
    this.#denying.clear();
    this.#sent = new Map();
    this.#history = [];
    this.#lines = [];
    this.#log = [];
    this.#findings = new LiveFindings(this.#line.system.clock);
    this.#series = new Series();
    this.#traffic = new Traffic();
    this.#traces = new Traces();
  }

  async #look(
    registry: CachedRegistry,
    { signal, round, recordings }: {
      readonly signal: AbortSignal;
      readonly round: number;
      readonly recordings: Recordings;
    },
  ): Promise<void> {
    const { clock } = this.#line.system;
    const names = new Set((await registry.listServices({ signal })).map(({ name }) => name));
    names.delete(BROKER_SERVICE);
    const records = (await Promise.all([...names].sort().map((name) => registry.getService(name)))).flat()
      .filter((record) => !isDatabase(record));
    const places = records.flatMap((record) => record.nodes.map((node): Place => ({ record, node })));
    const asked = sample(places);
    const mesh = await this.#line.mesh();
    const looks = await Promise.all(asked.map((place) => this.#ask(mesh, place, signal)));
    if (signal.aborted) return;
    this.#count(looks, places);
    this.descriptions.look(records);
    if (!isSame(records, this.#records)) {
      this.#records = records;
      this.#services = servicesOf(records);
    }
    const nodes = nodesOf(places, looks, this.#findings.earlier);
    const ids = new Map(nodes.map(({ short }, at) => [places[at]!.node, short]));
    recordings.look(looks.filter(({ value }) => value !== undefined), ids);
    const topics = this.#traffic.topics(records, this.descriptions);
    if (round % LETTERS.every === 0) {
      // A broker on a server may not know that the number of dead letters has changed.
      const always = round % LETTERS.always === 0 || topics.some(({ errors }) => errors > 0);
      // A slow node must not delay the update.
      void this.#readLetters(asked, { always, signal });
    }
    if (this.#backlog.stale <= clock.now()) void this.#readBacklog(asked, signal);
    const answers = looks.filter(({ record }) => hasProtocol(record));
    const findings = this.#findings.look({
      line: this.#line,
      registry,
      registered: records.filter(hasProtocol),
      records: answers.filter((answer) => isAlive(answer) && !this.#denying.has(answer.node.id))
        .map(({ record, node }) => ({ ...record, nodes: [node] })),
      answers,
      ids,
      signal,
    }, this.#read);
    const points = this.#series.take();
    this.#history = [...this.#history, points].slice(-KEPT);
    this.#send({
      time: clock.wall(),
      registry: { name: registry.name, away: Math.round(registry.away / INTERVAL) * INTERVAL },
      services: this.#services,
      nodes,
      sample: asked.length < places.length ? { asked: asked.length, of: places.length } : null,
      points,
      edges: this.#traffic.edges(topics),
      topics,
      letters: this.#letters.views,
      backlog: this.#backlog.view,
      findings,
      traces: this.#traces.take(),
      lines: this.#lines.splice(0).sort((a, b) => a.time < b.time ? -1 : 1),
    });
  }

  /** Reads the dead letters again soon, even if their number stays the same. */
  lettersChanged(): void {
    this.#letters = { ...this.#letters, size: NaN };
  }

  /** Reads the dead letters, if their number has changed. A broker that fails does not keep services from being shown. */
  async #readLetters(
    places: readonly Place[],
    { always, signal }: { readonly always: boolean; readonly signal: AbortSignal },
  ): Promise<void> {
    try {
      const broker = await this.#line.broker();
      const { size = 0 } = broker.deadLetters ?? {};
      if (brokersIn(broker).every(({ can }) => can.durable) && !always && size === this.#letters.size) return;
      const records = places.map(({ record, node }) => ({ ...record, nodes: [node] }));
      const reading = readDeadLetters(this.#line, { records, signal, timeout: PATIENCE, most: 100 });
      this.#read.letters = reading;
      const { latest, unread, unreadBrokers } = await reading;
      const isUnknown = latest.length === 0 && unread.length + unreadBrokers.length > 0;
      // A broker that comes back may have letters, although the number is the same.
      this.#letters = {
        size: unreadBrokers.length > 0 ? NaN : size,
        views: isUnknown ? null : latest.toReversed(),
      };
    } catch {
      this.#letters = { size: 0, views: null };
    }
  }

  async #readBacklog(places: readonly Place[], signal: AbortSignal): Promise<void> {
    const { clock } = this.#line.system;
    const began = clock.now();
    this.#backlog = { ...this.#backlog, stale: Infinity };
    const records = places.filter(({ node }) => !this.#denying.has(node.id)).map(({ record, node }) => ({
      ...record,
      nodes: [node],
    }));
    this.#read.backlog = readBacklog(this.#line, { records, signal });
    const view = await this.#read.backlog.then(
      ({ unread, unreadBrokers: _, stranded: _stranded, ...view }) => {
        for (const { node, error } of unread) {
          if (error.status === "permission_denied") this.#denying.add(node.id);
        }
        return view;
      },
      () => null,
    );
    const pause = view === null ? 0 : (clock.now() - began) / BACKLOG.share;
    this.#backlog = { view, stale: clock.now() + Math.max(BACKLOG.every, pause) };
  }

  async #ask(mesh: Mesh, place: Place, signal: AbortSignal): Promise<NodeAnswer<Counted>> {
    const { record, node } = place;
    try {
      const how = { ...callTo(node), timeout: PATIENCE, signal };
      // A look waits for its slowest node, so a response may be as old as that.
      return {
        ...place,
        value: readStats(await mesh.call(record.name, "Debug.Stats", undefined, how)),
        ms: PATIENCE,
      };
    } catch (error) {
      return { ...place, error: redactedError(error), ms: PATIENCE };
    }
  }

  #count(looks: readonly NodeAnswer<Counted>[], places: readonly Place[]): void {
    const now = this.#line.system.clock.now();
    const seconds = Math.max(0.1, (now - this.#looked) / 1_000);
    this.#looked = now;
    const all = Map.groupBy(places, ({ record }) => record.name);
    const asked = Map.groupBy(looks, ({ record }) => record.name);
    const processes = new Set<string>();
    for (const look of looks) {
      const { record: { name }, node, value: counted } = look;
      if (counted === undefined) continue;
      const share = all.get(name)!.length / asked.get(name)!.length;
      for (const [endpoint, counts] of counted.endpoints) {
        const to = ["", name, `${name} ${endpoint}`];
        this.#series.add(`${node.id} ${endpoint}`, counts, { to, seconds, buckets: counted.buckets, share });
      }
      if (counted.site !== undefined) {
        const how = { to: ["", name], seconds, buckets: [], share };
        this.#series.add(`${node.id} site`, { ...counted.site, latency: [] }, how);
      }
      const deliveries: Counts = { ...sumOf(counted.handled), latency: [] };
      this.#series.add(`${node.id} events`, deliveries, {
        to: [" events", `${name} events`],
        seconds,
        buckets: [],
        share,
      });
      // Services of one process share what it calls: count it once.
      const process = processOf(look);
      this.#traffic.add(look, counted, { time: now, share, shared: processes.has(process) });
      processes.add(process);
    }
  }

  /** Sends what is new. */
  #send({ time, points = {}, traces = [], lines = [], ...parts }: Update): void {
    const news: Record<string, string> = { time: String(time), points: JSON.stringify(points) };
    if (traces.length > 0) news.traces = JSON.stringify(traces);
    if (lines.length > 0) news.lines = JSON.stringify(lines.slice(-LINES));
    this.#log = [...this.#log, ...lines].slice(-LINES);
    for (const [name, part] of Object.entries(parts)) {
      const before = this.#sent.get(name);
      if (before?.part === part) continue;
      const text = JSON.stringify(part);
      this.#sent.set(name, { part, text });
      if (before?.text !== text) news[name] = text;
    }
    const update = joined(news);
    for (const listener of this.#listeners) listener(update);
  }

  /** Everything, for a page that has just been opened. */
  #everything(): string {
    return joined({
      ...Object.fromEntries(Array.from(this.#sent, ([name, { text }]) => [name, text])),
      time: String(this.#line.system.clock.wall()),
      history: JSON.stringify(this.#history),
      traces: JSON.stringify(this.#traces.latest),
      lines: JSON.stringify(this.#log),
    });
  }
}

/** Whether nothing was registered or has left: the cache keeps records that do not change. */
function isSame(a: readonly ServiceRecord[], b: readonly ServiceRecord[]): boolean {
  return a.length === b.length && a.every((record, at) => record === b[at]);
}

function joined(parts: Readonly<Record<string, string>>): string {
  return `{${Object.entries(parts).map(([name, text]) => `"${name}":${text}`).join(",")}}`;
}
