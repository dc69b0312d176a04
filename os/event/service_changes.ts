/**
 * Publishes an event for each node that enters or leaves the registry. The service `muon.event` does it for all, so a
 * service needs no broker for it, and one that crashes is reported, too.
 *
 * @module
 */

import type { Topic } from "../../runtime/model/context.ts";
import { BROKER_SERVICE, type ServiceRecord } from "../../runtime/model/record/record.ts";
import { RecordWatch } from "../../runtime/model/record/record_watch.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { untilAborted } from "../../runtime/util/async.ts";
import { PushIterator } from "../../runtime/util/push_iterator.ts";
import { nameOf, type NodeName, placesOf } from "../nodes/places.ts";
import { ANY_TEXT, fields, integer, oneOf } from "../service/fields.ts";

/** A node that has started or stopped. It has no metadata, which may hold secrets. */
export interface ServiceChange extends NodeName {
  /** Whether the node has entered the registry, or left it. */
  readonly action: "service.started" | "service.stopped";
  /** Version of its service. */
  readonly version: string;
  /** Its `host:port`. */
  readonly address: string;
  /** When `muon.event` saw it, in ms since the epoch. */
  readonly time: number;
}

/** The topic to which the service `muon.event` publishes each start and stop. Its key is the id of the node. */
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

/** Pause before the registry or the broker is tried again, in ms. */
const RETRY = 1_000;
/** How long a stop waits for the last changes to be published, in ms. */
const CLOSING = 1_000;
/** Most changes that wait for the broker. With more, the older half is dropped. */
const MOST_WAITING = 10_000;

type Instance = Omit<ServiceChange, "action" | "time">;

/** Publishes the changes after its first read of the registry. The last are the stops of its own process. */
export const serviceChanges: Resource<AsyncDisposable> = {
  name: "starts and stops",
  open(context) {
    const [closing, closed] = [new AbortController(), new AbortController()];
    const publishing = publishChanges(context, { closing: closing.signal, signal: closed.signal }).catch((
      error,
    ) => context.log.error("background work has ended", { resource: serviceChanges.name, error }));
    return {
      async [Symbol.asyncDispose]() {
        closing.abort();
        const timer = context.system.clock.after(CLOSING, () => closed.abort());
        await untilAborted(publishing, closed.signal).catch(() => {});
        timer.cancel();
      },
    };
  },
};

/** After `closing`, it reads the registry once more, and publishes what is left until `signal` is aborted. */
async function publishChanges(
  context: ResourceContext,
  { closing, signal }: { readonly closing: AbortSignal; readonly signal: AbortSignal },
): Promise<void> {
  const { caller, log, system: { entropy } } = context;
  const changes = new PushIterator<ServiceChange>({
    signal,
    limit: MOST_WAITING,
    overflow(waiting) {
      log.error("starts and stops of services are dropped: too many wait for the broker", {
        dropped: MOST_WAITING / 2,
      });
      return waiting.slice(MOST_WAITING / 2);
    },
  });
  const nodes = await persist(context, { signal: closing, doing: "watch the registry" }, async () => {
    const nodes = watchNodes(context, (change) => changes.push(change));
    await untilAborted(nodes.watch.first, closing).catch(async (error) => {
      await nodes.watch[Symbol.asyncDispose]();
      throw error;
    });
    return nodes;
  });
  if (nodes === undefined) return;
  const finish = () => void nodes.finish(signal).finally(() => changes.end());
  if (closing.aborted) finish();
  else closing.addEventListener("abort", finish);
  for await (const change of changes) {
    // Each attempt has the same id, in case the broker has stored an earlier one.
    const options = { id: uuid(entropy), key: change.node, signal };
    await persist(
      context,
      { signal, doing: "publish starts and stops" },
      () => caller.publish(serviceChanged, change, options),
    );
  }
}

function watchNodes(
  { registry, log, system: { clock, random } }: ResourceContext,
  changed: (change: ServiceChange) => void,
): { readonly watch: RecordWatch; finish(signal: AbortSignal): Promise<void> } {
  const known = new Map<string, ReadonlyMap<string, Instance>>();
  const compare = (name: string, records: readonly ServiceRecord[]): void => {
    if (name === BROKER_SERVICE) return;
    const [before, after] = [known.get(name) ?? new Map<string, Instance>(), instancesOf(records)];
    if (after.size === 0) known.delete(name);
    else known.set(name, after);
    if (!watch.known) return;
    const time = Math.round(clock.wall());
    for (const [key, one] of before) {
      if (!after.has(key)) changed({ action: "service.stopped", ...one, time });
    }
    for (const [key, one] of after) {
      if (!before.has(key)) changed({ action: "service.started", ...one, time });
    }
  };
  const watch: RecordWatch = new RecordWatch({ registry, clock, random, log, changed: compare });
  return {
    watch,
    async finish(signal) {
      await watch[Symbol.asyncDispose]();
      await Promise.allSettled(
        [...known.keys()].map(async (name) => compare(name, await registry.getService(name, { signal }))),
      );
    },
  };
}

function instancesOf(records: readonly ServiceRecord[]): ReadonlyMap<string, Instance> {
  return new Map(
    placesOf(records).map((place) => {
      const instance = { ...nameOf(place), version: place.record.version, address: place.node.address };
      return [JSON.stringify(instance), instance];
    }),
  );
}

/** Tries until it succeeds. Returns `undefined` if the signal is aborted first. */
async function persist<T>(
  { log, system }: ResourceContext,
  { signal, doing }: { readonly signal: AbortSignal; readonly doing: string },
  work: () => Promise<T>,
): Promise<T | undefined> {
  for (let failed = false; !signal.aborted; failed = true) {
    try {
      return await work();
    } catch (error) {
      if (!failed && !signal.aborted) log.warn(`muon.event cannot ${doing}, and keeps trying`, { error });
    }
    await sleep(system.clock, RETRY, { signal, background: true }).catch(() => {});
  }
  return undefined;
}
