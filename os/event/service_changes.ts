/**
 * Publishes an event for each node that enters or leaves the registry. The service `muon.event` does this on behalf of
 * all services. So a service needs no broker for these events, and a service that crashes is reported, too.
 *
 * @module
 */

import type { Topic } from "../../runtime/base/model/context.ts";
import { BROKER_SERVICE, type ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { RecordWatch } from "../../runtime/base/model/record/record_watch.ts";
import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { uuid } from "../../runtime/base/system/entropy.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { PushIterator } from "../../runtime/base/util/push_iterator.ts";
import { type NodeName, nodeNameOf, registeredNodesOf } from "../shared/registered_nodes.ts";
import { ANY_TEXT, fields, integer, oneOf } from "../shared/fields.ts";

/** The event for a node that has started or stopped. It omits the node's metadata, which may hold secrets. */
export interface ServiceChange extends NodeName {
  /** Whether the node has entered the registry, or left it. */
  readonly action: "service.started" | "service.stopped";
  /** The version of the node's service. */
  readonly version: string;
  /** The node's `host:port`. */
  readonly address: string;
  /** When `muon.event` noticed the change, in ms since the epoch. */
  readonly time: number;
}

/**
 * The topic to which the service `muon.event` publishes each start and stop of a node. The key of each event is the
 * node's id.
 */
export const serviceChanged: Topic<StandardSchemaV1<ServiceChange>> = {
  name: "muon.service.changed",
  schema: fields<ServiceChange>({
    action: oneOf(["service.started", "service.stopped"]),
    service: ANY_TEXT,
    node: ANY_TEXT,
    version: ANY_TEXT,
    address: ANY_TEXT,
    time: integer(0),
  }),
};

/** The delay before a failed call to the registry or the broker is retried, in ms. */
const RETRY_DELAY = 1_000;
/** How long a stop waits for the last changes to be published, in ms. */
const FLUSH_TIMEOUT = 1_000;
/** The maximum number of changes that are queued for the broker. When the queue overflows, its older half is dropped. */
const MAX_QUEUED_CHANGES = 10_000;

type Instance = Omit<ServiceChange, "action" | "time">;

/**
 * The resource that publishes the starts and stops of nodes, beginning after its first read of the registry. Its last
 * events are the stops of the nodes in its own process.
 */
export const serviceChanges: Resource<AsyncDisposable> & BuiltInResource = {
  name: "starts and stops",
  isBuiltIn: true,
  open(context) {
    const [closingController, closedController] = [new AbortController(), new AbortController()];
    const publishLoop = publishChanges(context, {
      closing: closingController.signal,
      signal: closedController.signal,
    }).catch((
      error,
    ) => context.log.error("background work has ended", { resource: serviceChanges.name, error }));
    return {
      async [Symbol.asyncDispose]() {
        closingController.abort();
        const timer = context.system.clock.after(FLUSH_TIMEOUT, () => closedController.abort());
        await untilAborted(publishLoop, closedController.signal).catch(() => {});
        timer.cancel();
      },
    };
  },
};

/**
 * Watches the registry and publishes its changes. After `closing` is aborted, reads the registry once more, and
 * publishes the remaining changes until `signal` is aborted.
 */
async function publishChanges(
  context: ResourceContext,
  { closing, signal }: { readonly closing: AbortSignal; readonly signal: AbortSignal },
): Promise<void> {
  const { caller, log, system: { entropy } } = context;
  const changes = new PushIterator<ServiceChange>({
    signal,
    limit: MAX_QUEUED_CHANGES,
    overflow(waiting) {
      log.error("starts and stops of services are dropped: too many wait for the broker", {
        dropped: MAX_QUEUED_CHANGES / 2,
      });
      return waiting.slice(MAX_QUEUED_CHANGES / 2);
    },
  });
  const nodes = await retryUntilDone(
    context,
    { signal: closing, actionDescription: "watch the registry" },
    async () => {
      const nodes = watchNodes(context, (change) => changes.push(change));
      await untilAborted(nodes.watch.first, closing).catch(async (error) => {
        await nodes.watch[Symbol.asyncDispose]();
        throw error;
      });
      return nodes;
    },
  );
  if (nodes === undefined) return;
  const finish = () => void nodes.finish(signal).finally(() => changes.end());
  if (closing.aborted) finish();
  else closing.addEventListener("abort", finish);
  for await (const change of changes) {
    // Use the same event id for every attempt, in case the broker has stored an earlier attempt.
    const options = { id: uuid(entropy), key: change.node, signal };
    await retryUntilDone(
      context,
      { signal, actionDescription: "publish starts and stops" },
      () => caller.publish(serviceChanged, change, options),
    );
  }
}

function watchNodes(
  { registry, log, system: { clock, random } }: ResourceContext,
  changed: (change: ServiceChange) => void,
): { readonly watch: RecordWatch; finish(signal: AbortSignal): Promise<void> } {
  const instancesByService = new Map<string, ReadonlyMap<string, Instance>>();
  const compareInstances = (name: string, records: readonly ServiceRecord[]): void => {
    if (name === BROKER_SERVICE) return;
    const [oldInstances, newInstances] = [
      instancesByService.get(name) ?? new Map<string, Instance>(),
      instancesOf(records),
    ];
    if (newInstances.size === 0) instancesByService.delete(name);
    else instancesByService.set(name, newInstances);
    if (!watch.known) return;
    const time = Math.round(clock.wall());
    for (const [key, instance] of oldInstances) {
      if (!newInstances.has(key)) changed({ action: "service.stopped", ...instance, time });
    }
    for (const [key, instance] of newInstances) {
      if (!oldInstances.has(key)) changed({ action: "service.started", ...instance, time });
    }
  };
  const watch: RecordWatch = new RecordWatch({ registry, clock, random, log, changed: compareInstances });
  return {
    watch,
    async finish(signal) {
      await watch[Symbol.asyncDispose]();
      await Promise.allSettled(
        [...instancesByService.keys()].map(async (name) =>
          compareInstances(name, await registry.getService(name, { signal }))
        ),
      );
    },
  };
}

function instancesOf(records: readonly ServiceRecord[]): ReadonlyMap<string, Instance> {
  return new Map(
    registeredNodesOf(records).map((registeredNode) => {
      const instance = {
        ...nodeNameOf(registeredNode),
        version: registeredNode.record.version,
        address: registeredNode.node.address,
      };
      return [JSON.stringify(instance), instance];
    }),
  );
}

/** Retries `work` until it succeeds. Returns `undefined` if the signal is aborted first. */
async function retryUntilDone<T>(
  { log, system }: ResourceContext,
  { signal, actionDescription }: { readonly signal: AbortSignal; readonly actionDescription: string },
  work: () => Promise<T>,
): Promise<T | undefined> {
  for (let hasFailed = false; !signal.aborted; hasFailed = true) {
    try {
      return await work();
    } catch (error) {
      if (!hasFailed && !signal.aborted) {
        log.warn(`muon.event cannot ${actionDescription}, and keeps trying`, { error });
      }
    }
    await sleep(system.clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
  }
  return undefined;
}
