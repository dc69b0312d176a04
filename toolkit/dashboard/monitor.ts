/**
 * Polls all services once a second while a dashboard page is open.
 *
 * @module
 */

import {
  directCallOptions,
  processOf,
  type RegisteredNode,
  registeredNodesOf,
} from "../../os/shared/registered_nodes.ts";
import { BROKER_SERVICE } from "../../runtime/base/model/record/record.ts";
import { type CachedRegistry, createCachedRegistry } from "../../runtime/registry/cache.ts";
import type { CommandLine } from "../process/command_line.ts";
import { redactedError } from "../../runtime/base/model/outside_error.ts";
import type { Mesh } from "../../mod.ts";
import { type ServiceRecord, sleep, type Timer } from "../../plugin.ts";
import type { LetterList } from "../../runtime/base/model/event.ts";
import { hasProtocol, isDatabase } from "../../runtime/base/model/record/foreign_nodes.ts";
import { type Backlog, readBacklog } from "../inspect/backlog.ts";
import { registryFailureFinding } from "../cli/check_records.ts";
import { isAlive, type NodeResponse, recordWithOnlyNode } from "../cli/nodes.ts";
import { allBrokersOf } from "../../runtime/broker/routes.ts";
import { readDeadLetters } from "../inspect/dead_letters.ts";
import type { CommandLineWithTimeout } from "../inspect/describe_record.ts";
import { Archive } from "./internal/archive.ts";
import { letterCountOf } from "./internal/dead_letters.ts";
import { ServiceDescriptionCache } from "./internal/descriptions.ts";
import { GoneServices } from "./internal/gone_services.ts";
import { LiveFindings } from "./internal/live_findings.ts";
import { printable } from "./internal/log_fields.ts";
import type { LetterCount, Point, ServiceView, Update } from "./internal/model.ts";
import { HISTORY_POINTS, PointAggregator } from "./internal/rates.ts";
import { RecordingStreams } from "./internal/recordings.ts";
import { RequestStore } from "./requests.ts";
import { type EndpointCounts, type NodeStatistics, readStats } from "./stats.ts";
import { sampleNodes } from "./internal/targets.ts";
import { sumCounts, TrafficAggregator } from "./internal/traffic.ts";
import { nodeViewsOf, serviceViewsOf, shortIdsByNodeOf } from "./internal/views.ts";

/** The time between two polls, in ms. */
const POLL_INTERVAL = 1_000;
/** How long a node has to respond, in ms. */
const NODE_TIMEOUT = 900;
/**
 * How often the dead letters are read, in polls: after `every` polls if their number has changed, and after `always`
 * polls in any case.
 */
const DEAD_LETTER_READ_POLLS = { every: 5, always: 30 } as const;
/**
 * Limits on counting the waiting events. They are counted at most once in `every` ms, and for at most the fraction
 * `share` of the time.
 */
const BACKLOG_READ_LIMITS = { every: 5_000, share: 0.05 } as const;
const NO_BACKLOG = { queues: [], scheduled: [], outboxes: [] } as const;
/** How long polling continues after the last page is closed, in ms, because the user may only be reloading the page. */
const IDLE_STOP_DELAY = 3_000;

/**
 * Polls all services, and sends updates to its listeners. Each node is polled once a second, however many listeners
 * there are. Without listeners, no node is polled.
 *
 * @example
 * ```ts
 * await using monitor = new MeshMonitor(line);
 * using listening = monitor.listen((update) => console.log(update));
 * ```
 */
export class MeshMonitor implements AsyncDisposable {
  /** The input and output types of the services. */
  readonly descriptions: ServiceDescriptionCache;
  /** The calls, payloads and log lines that the monitor and the nodes still know. */
  readonly archive: Archive;
  /** The latest HTTP requests of the site. */
  readonly requests: RequestStore;
  readonly #line: CommandLineWithTimeout;
  readonly #listeners = new Set<(update: string) => void>();
  /** The latest value of each field of {@link Update} that was sent to the pages, and its JSON text. */
  #sentFields = new Map<string, { readonly part: unknown; readonly text: string }>();
  #pointHistory: Readonly<Record<string, Point>>[] = [];
  /** When the last poll ended, in ms on the monotonic clock. */
  #lastPolledAt = 0;
  /** How often the nodes have been polled since the first page was opened. */
  #pollCount = 0;
  #deadLetters: { readonly size: number; readonly view?: LetterCount } = { size: 0 };
  /** The counts of waiting events, and the time (`stale`) at which to count them again. */
  #backlog: { readonly view?: Update["backlog"]; readonly stale: number } = { stale: 0 };
  /** The latest reads of the dead letters and of the backlog. A read may still be in progress, or may have failed. */
  #latestReads: { deadLetters: Promise<LetterList>; backlog: Promise<Backlog> } = {
    deadLetters: Promise.resolve({ latest: [], topics: [] }),
    backlog: Promise.resolve({ ...NO_BACKLOG, unread: [] }),
  };
  #liveFindings: LiveFindings;
  /**
   * The ids of the nodes that refused to show their backlog. They are not queried again, because they would log each
   * refused request.
   */
  readonly #nodesDenyingBacklog = new Set<string>();
  #records: readonly ServiceRecord[] = [];
  #services: readonly ServiceView[] = [];
  #pointAggregator = new PointAggregator();
  #trafficAggregator = new TrafficAggregator();
  readonly #goneServices = new GoneServices();
  /** Ends the pause between two polls early. */
  #pauseController = new AbortController();
  #stopController: AbortController | undefined;
  #idleStopTimer: Timer | undefined;
  /** Whether a page is open, or was open a moment ago. */
  #isWatched = false;
  #recordsAlways = false;
  #pollingPromise: Promise<void> = Promise.resolve();

  /**
   * @param requests Receives the HTTP requests that nodes have recorded. A gateway is not a node, so it adds its
   *   requests to this store itself.
   */
  constructor(line: CommandLine, requests: RequestStore = new RequestStore()) {
    this.requests = requests;
    this.#line = line as CommandLineWithTimeout;
    this.#liveFindings = new LiveFindings(line.system.clock);
    this.descriptions = new ServiceDescriptionCache(line);
    this.archive = new Archive(line, () => this.#records);
  }

  /**
   * Calls `listener` with an {@link Update} as JSON, at once and then every second.
   *
   * @returns An object that removes the listener when it is disposed.
   */
  listen(listener: (update: string) => void): Disposable {
    this.#idleStopTimer?.cancel();
    this.followRegistry();
    if (!this.#isWatched) {
      this.#resetCounters();
      this.#pauseController.abort();
    }
    this.#isWatched = true;
    if (this.#sentFields.size > 0) listener(this.#fullUpdateJson());
    this.#listeners.add(listener);
    return {
      [Symbol.dispose]: () => {
        this.#listeners.delete(listener);
        if (this.#listeners.size > 0) return;
        this.#idleStopTimer?.cancel();
        this.#idleStopTimer = this.#line.system.clock.after(IDLE_STOP_DELAY, () => this.#isWatched = false);
      },
    };
  }

  /** Collects the nodes' recordings also while no page is open, so that they outlast the restarts under `muon dev`. */
  recordAlways(): void {
    this.#recordsAlways = true;
    this.followRegistry();
  }

  /** Follows the registry from now on, also while no page is open, so that a later page sees which services have left. */
  followRegistry(): void {
    if (this.#stopController === undefined) this.#startPolling();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#idleStopTimer?.cancel();
    this.#listeners.clear();
    this.#stopPolling();
    await this.#pollingPromise;
  }

  #startPolling(): void {
    this.#stopController = new AbortController();
    const { signal } = this.#stopController;
    this.#pollingPromise = this.#pollingPromise.then(() => this.#pollUntilStopped(signal)).catch((error) => {
      // Let the next page start again. A page reconnects when it gets no updates.
      if (!signal.aborted) this.#stopPolling();
      const { detail } = redactedError(error);
      this.#sendUpdate({
        time: this.#line.system.clock.wall(),
        registry: { name: "", away: 0, error: detail },
      });
    });
  }

  #stopPolling(): void {
    this.#stopController?.abort();
    this.#stopController = undefined;
    this.#pauseController.abort();
  }

  async #pollUntilStopped(signal: AbortSignal): Promise<void> {
    const { clock } = this.#line.system;
    const { traces, payloads, logs } = this.archive;
    const registry = await this.#line.registry();
    await using cachedRegistry = createCachedRegistry({ registry, system: this.#line.system });
    const recordingStreams = new RecordingStreams(this.#line, {
      signal,
      to: {
        span: (trace, span) => {
          traces.add(trace, span);
          this.#goneServices.addSpan(span);
          this.#trafficAggregator.trace(span);
          this.requests.addAccount({ ...span, trace });
        },
        request: (request) => this.requests.add(request),
        payload: (span, payload) => payloads.add(span, payload),
        line: (line) => logs.add(line),
      },
    });
    while (!signal.aborted) {
      const startedAt = clock.now();
      try {
        await this.#poll(cachedRegistry, { signal, recordings: recordingStreams });
      } catch (error) {
        if (signal.aborted) return;
        const failure = redactedError(error);
        this.#sendUpdate({
          time: clock.wall(),
          registry: { name: registry.name, away: 0, error: failure.detail },
          findings: [registryFailureFinding(registry, failure)],
        });
      }
      if (signal.aborted) return;
      const pause = this.#pauseController = new AbortController();
      const remainingTime = POLL_INTERVAL - (clock.now() - startedAt);
      await sleep(clock, Math.max(POLL_INTERVAL / 4, remainingTime), { signal: pause.signal }).catch(
        () => {},
      );
    }
  }

  /**
   * Discards the counters when the first page opens. Otherwise the first difference between counters would cover
   * the whole time without polling.
   */
  #resetCounters(): void {
    this.#pollCount = 0;
    this.#nodesDenyingBacklog.clear();
    this.#sentFields = new Map();
    this.#pointHistory = [];
    this.#liveFindings = new LiveFindings(this.#line.system.clock);
    this.#pointAggregator = new PointAggregator();
    this.#trafficAggregator = new TrafficAggregator();
    this.invalidateDeadLetters();
  }

  async #poll(
    registry: CachedRegistry,
    { signal, recordings: recordingStreams }: {
      readonly signal: AbortSignal;
      readonly recordings: RecordingStreams;
    },
  ): Promise<void> {
    const { clock } = this.#line.system;
    const serviceNames = new Set((await registry.listServices({ signal })).map(({ name }) => name));
    serviceNames.delete(BROKER_SERVICE);
    const records = (await Promise.all([...serviceNames].sort().map((name) => registry.getService(name))))
      .flat()
      .filter((record) => !isDatabase(record));
    const registeredNodes = registeredNodesOf(records);
    const polledNodes = sampleNodes(registeredNodes);
    if (!areSameRecords(records, this.#records)) {
      this.#records = records;
      this.#services = serviceViewsOf(records);
    }
    if (!this.#isWatched) {
      const targets = this.#recordsAlways ? polledNodes.filter(({ record }) => hasProtocol(record)) : [];
      recordingStreams.followOnly(targets, shortIdsByNodeOf(registeredNodes));
      this.archive.traces.take();
      this.#goneServices.addedTo(this.#services, { time: clock.wall(), edges: [] });
      return;
    }
    const mesh = await this.#line.mesh();
    const responses = await Promise.all(
      polledNodes.map((target) => this.#fetchNodeStats(mesh, target, signal)),
    );
    if (signal.aborted) return;
    const round = this.#pollCount++;
    this.#recordCounters(responses, registeredNodes);
    this.descriptions.look(records);
    const nodes = nodeViewsOf(registeredNodes, responses, this.#liveFindings.earlierStatsByNode);
    const ids = shortIdsByNodeOf(registeredNodes);
    recordingStreams.followOnly(responses.filter(({ value }) => value !== undefined), ids);
    const topics = this.#trafficAggregator.topics(records, this.descriptions);
    if (round % DEAD_LETTER_READ_POLLS.every === 0) {
      // Read even if the count is unchanged, because the client of an external broker may not know that the number of
      // dead letters has changed.
      const isForced = round % DEAD_LETTER_READ_POLLS.always === 0 || topics.some(({ errors }) => errors > 0);
      // Do not await the read, because a slow node must not delay the update.
      void this.#readDeadLetters(polledNodes, { always: isForced, signal });
    }
    if (this.#backlog.stale <= clock.now()) void this.#readBacklog(polledNodes, signal);
    const muonResponses = responses.filter(({ record }) => hasProtocol(record));
    const findings = this.#liveFindings.refresh({
      commandLine: this.#line,
      registry,
      registeredRecords: records.filter(hasProtocol),
      records: muonResponses.filter((response) =>
        isAlive(response) && !this.#nodesDenyingBacklog.has(response.node.id)
      )
        .map(recordWithOnlyNode),
      answers: muonResponses,
      shortIdByNode: ids,
      signal,
    }, this.#latestReads);
    const points = this.#pointAggregator.take();
    // The first poll has no earlier counters to compare with. Its point would lower the mean as a second without calls.
    if (round > 0) this.#pointHistory = [...this.#pointHistory, points].slice(-HISTORY_POINTS);
    const edges = this.#trafficAggregator.edges(topics);
    this.#sendUpdate({
      time: clock.wall(),
      registry: { name: registry.name, away: Math.round(registry.away / POLL_INTERVAL) * POLL_INTERVAL },
      services: this.#goneServices.addedTo(this.#services, { time: clock.wall(), edges }),
      nodes,
      sample: polledNodes.length < registeredNodes.length
        ? { asked: polledNodes.length, of: registeredNodes.length }
        : null,
      points,
      edges,
      topics,
      ...this.#deadLetters.view && { letters: this.#deadLetters.view },
      ...this.#backlog.view !== undefined && { backlog: this.#backlog.view },
      findings,
      isChecking: this.#liveFindings.isChecking,
      traces: this.archive.traces.take(),
    });
  }

  /** Makes the monitor count the waiting events again soon, unless it is counting them now. */
  invalidateBacklog(): void {
    if (this.#backlog.stale < Infinity) this.#backlog = { ...this.#backlog, stale: 0 };
  }

  /** Makes the monitor read the dead letters again soon, even if their number stays the same. */
  invalidateDeadLetters(): void {
    this.#deadLetters = { ...this.#deadLetters, size: NaN };
  }

  /**
   * Reads the dead letters, if their number may have changed. Errors are caught, so that the services are still shown
   * if the broker fails.
   */
  async #readDeadLetters(
    polledNodes: readonly RegisteredNode[],
    { always: isForced, signal }: { readonly always: boolean; readonly signal: AbortSignal },
  ): Promise<void> {
    try {
      const broker = await this.#line.broker();
      const { size = 0 } = broker.deadLetters ?? {};
      if (
        allBrokersOf(broker).every(({ can }) => can.durable) && !isForced && size === this.#deadLetters.size
      ) {
        return;
      }
      const records = polledNodes.map(recordWithOnlyNode);
      const pendingRead = readDeadLetters(this.#line, { records, signal, timeout: NODE_TIMEOUT, most: 1 });
      this.#latestReads.deadLetters = pendingRead;
      const list = await pendingRead;
      // If a broker could not be read, store `NaN` to force another read. Once it is reachable, it may have dead
      // letters although the count is unchanged.
      this.#deadLetters = { size: list.unreadBrokers.length > 0 ? NaN : size, view: letterCountOf(list) };
    } catch {
      this.#deadLetters = { size: 0, view: { count: 0, isPartial: true } };
    }
  }

  async #readBacklog(polledNodes: readonly RegisteredNode[], signal: AbortSignal): Promise<void> {
    const { clock } = this.#line.system;
    const startedAt = clock.now();
    this.#backlog = { ...this.#backlog, stale: Infinity };
    const records = polledNodes.filter(({ node }) => !this.#nodesDenyingBacklog.has(node.id)).map(
      recordWithOnlyNode,
    );
    this.#latestReads.backlog = readBacklog(this.#line, { records, signal });
    const backlogView = await this.#latestReads.backlog.then(
      ({ unread, unreadBrokers, stranded: _stranded, ...backlogView }) => {
        for (const { node, error } of unread) {
          if (error.status === "permission_denied") this.#nodesDenyingBacklog.add(node.id);
        }
        return { ...backlogView, isPartial: unread.length > 0 || unreadBrokers !== undefined };
      },
      () => null,
    );
    const pauseMs = backlogView === null ? 0 : (clock.now() - startedAt) / BACKLOG_READ_LIMITS.share;
    this.#backlog = { view: backlogView, stale: clock.now() + Math.max(BACKLOG_READ_LIMITS.every, pauseMs) };
  }

  async #fetchNodeStats(
    mesh: Mesh,
    target: RegisteredNode,
    signal: AbortSignal,
  ): Promise<NodeResponse<NodeStatistics>> {
    const { record, node } = target;
    try {
      const options = { ...directCallOptions(node), timeout: NODE_TIMEOUT, signal };
      // Report the timeout as the call's duration. A poll waits for its slowest node, so a response may be that old
      // when it is used.
      return {
        ...target,
        value: readStats(await mesh.call(record.name, "Debug.Stats", undefined, options)),
        ms: NODE_TIMEOUT,
      };
    } catch (error) {
      return { ...target, error: redactedError(error), ms: NODE_TIMEOUT };
    }
  }

  #recordCounters(
    responses: readonly NodeResponse<NodeStatistics>[],
    registeredNodes: readonly RegisteredNode[],
  ): void {
    const now = this.#line.system.clock.now();
    const elapsedSeconds = Math.max(0.1, (now - this.#lastPolledAt) / 1_000);
    this.#lastPolledAt = now;
    const nodesByService = Map.groupBy(registeredNodes, ({ record }) => record.name);
    const responsesByService = Map.groupBy(responses, ({ record }) => record.name);
    const seenProcesses = new Set<string>();
    for (const response of responses) {
      const { record: { name }, node, value: stats } = response;
      if (stats === undefined) continue;
      const sampleScale = nodesByService.get(name)!.length / responsesByService.get(name)!.length;
      for (const [endpoint, counts] of stats.endpoints) {
        const seriesKeys = ["", name, `${name} ${endpoint}`];
        this.#pointAggregator.add(`${node.id} ${endpoint}`, counts, {
          to: seriesKeys,
          seconds: elapsedSeconds,
          buckets: stats.buckets,
          share: sampleScale,
        });
      }
      if (stats.site !== undefined) {
        const options = { to: ["", name], seconds: elapsedSeconds, buckets: [], share: sampleScale };
        this.#pointAggregator.add(`${node.id} site`, { ...stats.site, latency: [] }, options);
      }
      const deliveryCounts: EndpointCounts = { ...sumCounts(stats.handled), latency: [] };
      this.#pointAggregator.add(`${node.id} events`, deliveryCounts, {
        to: [" events", `${name} events`],
        seconds: elapsedSeconds,
        buckets: [],
        share: sampleScale,
      });
      // Count the outgoing calls of a process only once, because the services in one process share those counters.
      const processKey = processOf(response);
      this.#trafficAggregator.add(response, stats, {
        time: now,
        share: sampleScale,
        shared: seenProcesses.has(processKey),
      });
      seenProcesses.add(processKey);
    }
  }

  /** Sends the fields of an update that have changed to all listeners. */
  #sendUpdate({ time, points = {}, traces = [], ...parts }: Update): void {
    // Send everything at first, because a page that has reconnected must drop what it has.
    const isFirst = this.#sentFields.size === 0;
    const changedFields: Record<string, string> = { time: String(time), points: JSON.stringify(points) };
    if (traces.length > 0) changedFields.traces = JSON.stringify(traces);
    for (const [name, part] of Object.entries(parts)) {
      const previousField = this.#sentFields.get(name);
      if (previousField?.part === part) continue;
      const fieldJson = JSON.stringify(
        part,
        (_, value) => typeof value === "string" ? printable(value) : value,
      );
      this.#sentFields.set(name, { part, text: fieldJson });
      if (previousField?.text !== fieldJson) changedFields[name] = fieldJson;
    }
    const updateJson = isFirst ? this.#fullUpdateJson() : joinAsJsonObject(changedFields);
    for (const listener of this.#listeners) listener(updateJson);
  }

  /** Returns an update with all fields, as JSON, for a page that has just been opened. */
  #fullUpdateJson(): string {
    return joinAsJsonObject({
      ...Object.fromEntries(Array.from(this.#sentFields, ([name, { text }]) => [name, text])),
      time: String(this.#line.system.clock.wall()),
      history: JSON.stringify(this.#pointHistory),
      traces: JSON.stringify(this.archive.traces.latest),
    });
  }
}

/**
 * Whether two lists hold the same record objects, which means that no node has registered or left. The registry cache
 * reuses the objects of unchanged records.
 */
function areSameRecords(a: readonly ServiceRecord[], b: readonly ServiceRecord[]): boolean {
  return a.length === b.length && a.every((record, at) => record === b[at]);
}

function joinAsJsonObject(parts: Readonly<Record<string, string>>): string {
  return `{${Object.entries(parts).map(([name, text]) => `"${name}":${text}`).join(",")}}`;
}
