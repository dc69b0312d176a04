/**
 * Queues and jobs, which the nodes of a service share. A node that is not ready leaves them to a ready node.
 *
 * @module
 */

import type { Components } from "../mesh/components.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { deadlineIn } from "../mesh/phases.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { MuonError } from "../model/errors.ts";
import { type JobDefinition, storedNameOf } from "../model/job.ts";
import type { Node } from "../model/record/record.ts";
import type { Candidate } from "../model/selection.ts";
import { NO_RESPONSE } from "../selector/readiness_probes.ts";
import { brokerNameOf } from "../events/broker_name.ts";
import { rankOf } from "../selector/rendezvous.ts";
import type { Description } from "../server/debug.ts";

/** How long the registry has to list the other nodes, in ms. */
const LOOKUP = 2_000;
/** Nodes that are asked at the same time. Further nodes are asked only for the work that these do not take. */
const BATCH = 4;

/** A queue or a job. */
export interface SharedWork {
  /** Name of its service. */
  readonly service: string;
  /** Its name in the response of `Debug.Work`. Processes of all releases must agree on it. */
  readonly key: string;
  /** Whether a node of a release without `Debug.Work` has it. */
  isIn(description: Description, node: Node): boolean;
}

/** Describes a queue. A queue of the same name at another broker is other work. */
export function queueWork(
  { service, topic, queue }: { readonly service: string; readonly topic: string; readonly queue: string },
  { broker, brokerName }: Pick<Components, "broker" | "brokerName">,
): SharedWork {
  // Any caller may see the key, so it has only a hash of the broker's address.
  const brokerHash = rankOf(0, brokerNameOf(topic, { broker, brokerName })).toString(16);
  return {
    service,
    key: `queue ${brokerHash} ${topic} ${queue}`,
    isIn: ({ subscriptions }, { metadata }) =>
      (metadata.broker ?? broker.name) === broker.name &&
      subscriptions.some((other) => other.topic === topic && other.queue === queue),
  };
}

/** Describes a job. */
export function jobWork(definition: ServiceDefinition, own: JobDefinition): SharedWork {
  const { scheduler } = own;
  return {
    service: definition.name,
    key: `job ${storedNameOf(own)}`,
    // A description names only the schedules of jobs. If a node has fewer of this schedule, it may lack this job.
    isIn: ({ uses = [] }) =>
      uses.filter((name) => name === scheduler.name).length >=
        definition.jobs!.filter((job) => job.scheduler.name === scheduler.name).length,
  };
}

/** What {@link takenByOthers} finds and asks the other nodes with. */
export interface PeerAccess {
  /** Calls a node. */
  readonly mesh: Pick<MeshCore, "askNode">;
  /** The selector knows the nodes, also while the registry is away. */
  readonly components: Pick<Components, "selector" | "system" | "log">;
}

/**
 * Returns the work that a ready node takes now. The nodes are asked, because a record may outlive its node, and some
 * registries have only addresses. Never rejects: if in doubt, no other node takes the work.
 */
export async function takenByOthers(
  work: readonly SharedWork[],
  access: PeerAccess,
): Promise<ReadonlySet<SharedWork>> {
  const taken = new Set<SharedWork>();
  await Promise.all([...Map.groupBy(work, ({ service }) => service)].map(async ([service, wanted]) => {
    const peers = await peersOf(service, access);
    const isComplete = (): boolean => wanted.every((one) => taken.has(one));
    const completed = Promise.withResolvers<void>();
    const ask = async (peer: Candidate): Promise<void> => {
      for (const one of await takenBy(peer, wanted, access)) taken.add(one);
      if (isComplete()) completed.resolve();
    };
    for (let at = 0; at < peers.length && !isComplete(); at += BATCH) {
      await Promise.race([Promise.allSettled(peers.slice(at, at + BATCH).map(ask)), completed.promise]);
    }
  }));
  return taken;
}

/** Returns the nodes that may be ready. This node may be among them: it responds that it takes no work. */
async function peersOf(service: string, { components }: PeerAccess): Promise<readonly Candidate[]> {
  const { selector, system: { clock }, log } = components;
  using deadline = deadlineIn(clock, LOOKUP);
  try {
    await selector.ready(service, deadline);
  } catch (error) {
    log.debug("the other nodes of the service are not known", { service, error });
  }
  return selector.candidates(service).filter(({ unready }) =>
    unready === undefined || unready === NO_RESPONSE
  );
}

/** Rejects if the node does not respond as a node of muon does. */
async function takenBy(
  peer: Candidate,
  wanted: readonly SharedWork[],
  { mesh }: PeerAccess,
): Promise<readonly SharedWork[]> {
  try {
    const { work } = await mesh.askNode<{ readonly work: readonly string[] }>(peer, "Debug.Work");
    return wanted.filter(({ key }) => work.includes(key));
  } catch (error) {
    const { status } = MuonError.from(error);
    if (status !== "unimplemented" && status !== "not_found") throw error;
  }
  const { failing } = await mesh.askNode<{ readonly failing: object }>(peer, "Debug.Ready");
  if (Object.keys(failing).length > 0) return [];
  const description = await mesh.askNode<Description>(peer, "Debug.Describe");
  return wanted.filter((one) => one.isIn(description, peer.node));
}
