/**
 * Implements the monitor: watches the registry, and checks each node directly.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import { BROKER_SERVICE, type ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { compare } from "../../runtime/base/model/record/record_set.ts";
import { RecordWatch } from "../../runtime/base/model/record/record_watch.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { deadlineIn, until } from "../../runtime/base/system/phases.ts";
import type { Timer } from "../../runtime/base/system/clock.ts";
import { PushIterator } from "../../runtime/base/util/push_iterator.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import {
  nodeNameOf,
  queryEachNode,
  type RegisteredNode,
  registeredNodesOf,
} from "../shared/registered_nodes.ts";
import type { Monitor, NodeChange, NodeHealth, NodeStats, ServiceHealth } from "./monitor.ts";
import { checkNode, type Finding, statsOf } from "./probe.ts";
import { hasProtocol } from "../../runtime/base/model/record/foreign_nodes.ts";

/**
 * The longest time between two checks of a node, in ms. Each wait is shortened at random by up to a fifth, to spread
 * the checks.
 */
const CHECK_INTERVAL = 10_000;
/** Time until a node that is starting is checked again, in ms. */
const STARTING_CHECK_INTERVAL = 1_000;
/** How long a node that is gone stays listed, in ms. */
const GONE_NODE_RETENTION = 300_000;
/** How long a reader waits for the registry, and then for the first checks, in ms. */
const FIRST_RESULT_TIMEOUT = 5_000;
/** The maximum number of concurrent checks. With thousands at once, this process would be so busy that they time out. */
const MAX_CONCURRENT_CHECKS = 64;

interface TrackedNode {
  registeredNode: RegisteredNode;
  health: NodeHealth;
  /** The timer for the node's next check, or for removing a node that is gone. */
  timer?: Timer;
  checking?: Promise<void> | undefined;
}

/** Implements {@link Monitor}. Monitoring starts with the first use. */
export class NodeMonitor implements Monitor, AsyncDisposable {
  readonly #context: ResourceContext;
  readonly #closeController = new AbortController();
  /** The tracked nodes by service, and then by version and node id. */
  readonly #services = new Map<string, Map<string, TrackedNode>>();
  readonly #watchers = new Set<(change: NodeChange) => void>();
  readonly #queuedChecks: (() => void)[] = [];
  #runningChecks = 0;
  #recordWatch: RecordWatch | undefined;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async services(): Promise<readonly ServiceHealth[]> {
    await this.#waitForFirstChecks();
    return [...this.#services.keys()].sort(compare).map((name) => this.#healthOf(name));
  }

  async status(service: string): Promise<ServiceHealth> {
    await this.#waitForFirstChecks(service);
    return this.#healthOf(service);
  }

  async check(service: string): Promise<ServiceHealth> {
    await this.#startWatching();
    await Promise.all(
      this.#registeredNodes(service).map(async (tracked) => {
        // Wait for a running check and then start a new one, because the running check may predate a change that the
        // caller has made.
        await tracked.checking;
        await this.#checkTrackedNode(tracked);
      }),
    );
    return this.#healthOf(service);
  }

  async stats(service: string): Promise<readonly NodeStats[]> {
    return await queryEachNode(
      await this.places(service),
      (registeredNode) => statsOf(this.#context.caller, registeredNode, this.#closeController.signal),
    );
  }

  /** Returns the registered nodes of a service, or of all services. */
  async places(service?: string): Promise<readonly RegisteredNode[]> {
    await this.#startWatching();
    return this.#registeredNodes(service).map(({ registeredNode }) => registeredNode);
  }

  async *watch(
    options: { readonly service?: string; readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<NodeChange, void> {
    checkOptionNames(options, { names: ["service", "signal"], of: "monitor.watch" });
    const { service, signal } = options;
    await this.#startWatching();
    const changes = new PushIterator<NodeChange>({
      limit: 100_000,
      signal: AbortSignal.any([this.#closeController.signal, ...(signal === undefined ? [] : [signal])]),
    });
    const watcher = (change: NodeChange) =>
      (service ?? change.service) === change.service && changes.push(change);
    for (const { health } of this.#registeredNodes(service)) {
      if (health.state !== "unknown") watcher({ ...health, previous: "unknown" });
    }
    this.#watchers.add(watcher);
    // Keep the process alive while somebody watches for changes. The timers of the checks run in the background and
    // would not.
    let keepAliveTimer: Timer | undefined;
    const keepAlive = () =>
      void (keepAliveTimer = this.#context.system.clock.after(GONE_NODE_RETENTION, keepAlive, {
        background: false,
      }));
    keepAlive();
    try {
      yield* changes;
    } finally {
      keepAliveTimer?.cancel();
      this.#watchers.delete(watcher);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort(
      new MuonError("failed_precondition", "The monitor is closed", { id: "muon.monitor" }),
    );
    for (const nodes of this.#services.values()) for (const { timer } of nodes.values()) timer?.cancel();
    await this.#recordWatch?.[Symbol.asyncDispose]();
  }

  /** Starts watching the registry if needed, and waits for its first response. If that fails, the next use tries again. */
  async #startWatching(): Promise<void> {
    this.#closeController.signal.throwIfAborted();
    const { registry, log, system: { clock, random } } = this.#context;
    if (this.#recordWatch === undefined) {
      this.#recordWatch = new RecordWatch({
        registry,
        clock,
        random,
        log,
        changed: (name, records) => this.#onRecordsChanged(name, records.filter(hasProtocol)),
      });
      this.#recordWatch.first.catch(() => this.#recordWatch = undefined);
    }
    using deadline = deadlineIn(clock, FIRST_RESULT_TIMEOUT);
    await until(deadline.signal, this.#recordWatch.first).catch((cause) => {
      const reason = deadline.signal.aborted ? "it does not respond" : messageOf(cause);
      throw new MuonError("unavailable", `The monitor cannot read the ${registry.name} registry: ${reason}`, {
        id: "muon.monitor",
        cause,
      });
    });
  }

  /** Waits for the first checks of new nodes. */
  async #waitForFirstChecks(service?: string): Promise<void> {
    await this.#startWatching();
    const firstChecks = this.#registeredNodes(service).map(({ health, checking }) =>
      health.state === "unknown" && checking
    );
    using deadline = deadlineIn(this.#context.system.clock, FIRST_RESULT_TIMEOUT);
    await until(deadline.signal, Promise.all(firstChecks)).catch(() => {});
  }

  #registeredNodes(service: string | undefined): readonly TrackedNode[] {
    const names = service === undefined ? [...this.#services.keys()] : [service];
    return names.flatMap((name) => [...this.#services.get(name)?.values() ?? []]).filter(({ health }) =>
      health.state !== "gone"
    );
  }

  #healthOf(service: string): ServiceHealth {
    const nodes = Array.from(this.#services.get(service)?.values() ?? [], ({ health }) => health);
    const upCount = nodes.filter(({ state }) => state === "up").length;
    const state = upCount === 0
      ? "down"
      : upCount === this.#registeredNodes(service).length
      ? "up"
      : "degraded";
    return { service, state, nodes: nodes.sort((a, b) => compare(a.node, b.node)) };
  }

  #onRecordsChanged(service: string, records: readonly ServiceRecord[]): void {
    if (service === BROKER_SERVICE) return;
    const { clock } = this.#context.system;
    const nodes = this.#services.get(service) ?? new Map<string, TrackedNode>();
    const registeredNodes = new Map(
      registeredNodesOf(records).map((
        registeredNode,
      ) => [`${registeredNode.record.version} ${registeredNode.node.id}`, registeredNode]),
    );
    for (const [key, tracked] of nodes) {
      if (registeredNodes.has(key) || tracked.health.state === "gone") continue;
      this.#updateHealth(tracked, { state: "gone", failing: {} });
      tracked.timer?.cancel();
      tracked.timer = clock.after(GONE_NODE_RETENTION, () => {
        nodes.delete(key);
        if (nodes.size === 0) this.#services.delete(service);
      });
    }
    for (const [key, registeredNode] of registeredNodes) {
      const oldTrackedNode = nodes.get(key);
      const { record: { version }, node: { address } } = registeredNode;
      if (oldTrackedNode?.health.address === address && oldTrackedNode.health.state !== "gone") {
        oldTrackedNode.registeredNode = registeredNode;
        continue;
      }
      if (oldTrackedNode !== undefined) {
        oldTrackedNode.timer?.cancel();
        this.#updateHealth(oldTrackedNode, { state: "gone", failing: {} });
      }
      const health: NodeHealth = {
        ...nodeNameOf(registeredNode),
        version,
        address,
        state: "unknown",
        since: clock.wall(),
        failing: {},
      };
      nodes.set(key, { registeredNode, health });
      void this.#checkTrackedNode(nodes.get(key)!);
    }
    if (nodes.size > 0) this.#services.set(service, nodes);
  }

  /** Checks a node now, unless a check is already running, and schedules the next check. Never rejects. */
  #checkTrackedNode(tracked: TrackedNode): Promise<void> {
    const { caller, system: { clock, random } } = this.#context;
    const { signal } = this.#closeController;
    return tracked.checking ??= this.#withConcurrencyLimit(() =>
      checkNode(caller, tracked.registeredNode, signal)
    )
      .then((finding) => {
        tracked.checking = undefined;
        if (signal.aborted || tracked.health.state === "gone") return;
        this.#updateHealth(tracked, finding);
        const delay = finding.failing.service === "starting"
          ? STARTING_CHECK_INTERVAL
          : CHECK_INTERVAL * (1 - random.next() / 5);
        tracked.timer?.cancel();
        tracked.timer = clock.after(delay, () => void this.#checkTrackedNode(tracked));
      });
  }

  async #withConcurrencyLimit<T>(work: () => Promise<T>): Promise<T> {
    if (this.#runningChecks++ >= MAX_CONCURRENT_CHECKS) {
      await new Promise<void>((resolve) => this.#queuedChecks.push(resolve));
    }
    try {
      return await work();
    } finally {
      this.#runningChecks--;
      this.#queuedChecks.shift()?.();
    }
  }

  #updateHealth(tracked: TrackedNode, finding: Finding): void {
    const { health: old } = tracked;
    const sameState = old.state === finding.state;
    tracked.health = { ...old, ...finding, since: sameState ? old.since : this.#context.system.clock.wall() };
    // Compare only the names of the failing checks. Their reasons often contain a time or a count, so a new text alone
    // is not a change.
    const failingCheckNames = ({ failing }: Finding) => Object.keys(failing).sort().join();
    if (sameState && failingCheckNames(old) === failingCheckNames(finding)) return;
    for (const watcher of this.#watchers) watcher({ ...tracked.health, previous: old.state });
  }
}
