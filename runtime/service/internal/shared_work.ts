/**
 * The work that the nodes of a service share: queues and jobs. A node that is not ready leaves this work to a ready
 * node.
 *
 * @module
 */

import type { Components } from "../../mesh/components.ts";
import type { MeshCore } from "../../mesh/mesh_core.ts";
import { deadlineIn } from "../../base/system/phases.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import { type JobDefinition, storedNameOf } from "../../base/model/job.ts";
import type { Candidate } from "../../base/model/selection.ts";
import { NO_RESPONSE } from "../../selector/registry_selector.ts";
import { brokerNameOf } from "../../events/operator.ts";
import { rankOf } from "../../selector/strategies/rendezvous.ts";

/** The timeout for looking up the other nodes in the registry, in ms. */
const LOOKUP_TIMEOUT = 2_000;
/**
 * The number of nodes that are queried at the same time. Further nodes are queried only if some work is still not
 * taken.
 */
const CONCURRENT_PEER_QUERIES = 4;

/** A queue or a job that any node of a service can take. */
export interface SharedWork {
  /** The name of the service that the work belongs to. */
  readonly service: string;
  /** The key that identifies the work in the response of `Debug.Work`. All releases must compute the same key. */
  readonly key: string;
}

/** Describes a queue as shared work. A queue with the same name at another broker counts as different work. */
export function queueWork(
  { service, topic, queue }: { readonly service: string; readonly topic: string; readonly queue: string },
  { broker, brokerName }: Pick<Components, "broker" | "brokerName">,
): SharedWork {
  // Put only a hash of the broker's address into the key, because any caller may see the key.
  const brokerHash = rankOf(0, brokerNameOf(topic, { broker, brokerName })).toString(16);
  return {
    service,
    key: `queue ${brokerHash} ${topic} ${queue}`,
  };
}

/** Describes a job as shared work. */
export function jobWork(definition: ServiceDefinition, ownJob: JobDefinition): SharedWork {
  return {
    service: definition.name,
    key: `job ${storedNameOf(ownJob)}`,
  };
}

/** The dependencies with which {@link takenByOthers} finds and queries the other nodes. */
export interface PeerAccess {
  /** The mesh, which calls a given node. */
  readonly mesh: Pick<MeshCore, "askNode">;
  /** The components. The selector is used because it knows the nodes even while the registry is unreachable. */
  readonly components: Pick<Components, "selector" | "system" | "log">;
}

/**
 * Returns the work that another ready node currently takes. The nodes are queried directly, because a record may
 * outlive its node, and some registries have only addresses. Never rejects: if in doubt, the work counts as not taken.
 */
export async function takenByOthers(
  work: readonly SharedWork[],
  access: PeerAccess,
): Promise<ReadonlySet<SharedWork>> {
  const takenWork = new Set<SharedWork>();
  await Promise.all([...Map.groupBy(work, ({ service }) => service)].map(async ([service, serviceWork]) => {
    const peers = await peersOf(service, access);
    const isComplete = (): boolean => serviceWork.every((item) => takenWork.has(item));
    const whenCompleted = Promise.withResolvers<void>();
    const queryPeer = async (peer: Candidate): Promise<void> => {
      for (const item of await workTakenByPeer(peer, serviceWork, access)) takenWork.add(item);
      if (isComplete()) whenCompleted.resolve();
    };
    for (let offset = 0; offset < peers.length && !isComplete(); offset += CONCURRENT_PEER_QUERIES) {
      await Promise.race([
        Promise.allSettled(peers.slice(offset, offset + CONCURRENT_PEER_QUERIES).map(queryPeer)),
        whenCompleted.promise,
      ]);
    }
  }));
  return takenWork;
}

/**
 * Returns the nodes that may be ready. This node may be among them, which is harmless: it responds that it takes no
 * work.
 */
async function peersOf(service: string, { components }: PeerAccess): Promise<readonly Candidate[]> {
  const { selector, system: { clock }, log } = components;
  using deadline = deadlineIn(clock, LOOKUP_TIMEOUT);
  try {
    await selector.ready(service, deadline);
  } catch (error) {
    log.debug("the other nodes of the service are not known", { service, error });
  }
  return selector.candidates(service).filter(({ unready }) =>
    unready === undefined || unready === NO_RESPONSE
  );
}

/** Returns the part of the given work that a node takes. Rejects if the node does not respond like a muon node. */
async function workTakenByPeer(
  peer: Candidate,
  serviceWork: readonly SharedWork[],
  { mesh }: PeerAccess,
): Promise<readonly SharedWork[]> {
  const { work } = await mesh.askNode<{ readonly work: readonly string[] }>(peer, "Debug.Work");
  return serviceWork.filter(({ key }) => work.includes(key));
}
