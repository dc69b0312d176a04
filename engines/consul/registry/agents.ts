/**
 * Registers nodes at Consul's agents. A registration is stored at one agent, and only that agent can renew and remove
 * it. But one address may lead to several agents, for example through a load balancer, so a request may reach the wrong
 * agent.
 *
 * @module
 */

import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { sameRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { byNode, hashOf, keyOf, type RecordWriter } from "../../../runtime/registry/driver.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { ConsulClient } from "../client/consul.ts";
import { type ConsulEntry, type ConsulFormat, type ConsulService, isServing } from "./format.ts";

/** The minimum time before Consul removes a node with a failed check, in ms. Consul supports no less than a minute. */
const MIN_DEREGISTER_DELAY = 60_000;
/** The maximum number of times that a request is sent in order to reach the agent at which a node is registered. */
const MAX_ATTEMPTS = 64;

/** Options of {@link ConsulAgents}. */
export interface ConsulAgentsOptions {
  /** The client for all agents. */
  readonly client: ConsulClient;
  /** Translates between muon's records and Consul's services. */
  readonly format: ConsulFormat;
  /** Returns the entries of a service at all agents, including the entries that fail a check. */
  readonly entries: (service: string) => Promise<readonly ConsulEntry[]>;
  /** Receives a warning if a registration cannot be removed. */
  readonly log: Logger;
}

/** A node that this process has registered. */
interface RegisteredNode {
  readonly record: ServiceRecord;
  readonly ttl: number;
  readonly agent: ConsulClient;
  readonly id: string;
  /**
   * The ACL token at the time of the registration. A new token requires a new registration, because the agent keeps
   * using the registration's token to update the catalog.
   */
  readonly token: string | undefined;
}

/** The data needed to register one node at an agent. */
interface Registration {
  readonly record: ServiceRecord;
  readonly service: Omit<ConsulService, "ID">;
  readonly ttl: number;
}

/** Registers a node at the first agent that responds. If that agent stops responding, the node moves to the next agent. */
export class ConsulAgents implements RecordWriter {
  readonly #options: ConsulAgentsOptions;
  /** A client for each agent, in the order in which they are tried. Agents that were unreachable come last. */
  #agentClients: readonly ConsulClient[];
  readonly #registeredNodes = new Map<string, RegisteredNode>();

  constructor(options: ConsulAgentsOptions) {
    this.#options = options;
    this.#agentClients = options.client.agents();
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    for (const nodeRecord of byNode(record)) {
      const service = await this.#options.format.encode(nodeRecord);
      const previousRegistration = this.#registeredNodes.get(keyOf(nodeRecord));
      const token = await this.#options.client.token();
      const agentClients = this.#agentClients;
      for (const agent of agentClients) {
        try {
          const id = previousRegistration?.agent === agent
            ? await this.#registerAgain(previousRegistration, { record: nodeRecord, service, ttl })
            : await this.#registerNode(agent, { record: nodeRecord, service, ttl });
          this.#registeredNodes.set(keyOf(nodeRecord), { record: nodeRecord, ttl, agent, id, token });
          // Remove the node at its previous agent, and ignore a failure: if that agent is gone, the registration
          // expires.
          if (previousRegistration !== undefined && previousRegistration.agent !== agent) {
            this.#removeAt(previousRegistration.agent, nodeRecord, [previousRegistration.id]).catch(() => {});
          }
          break;
        } catch (error) {
          if (!this.#demoteIfUnreachable(agent, error) || agent === agentClients.at(-1)) throw error;
        }
      }
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const nodeRecord of byNode(record)) {
      const registeredNode = this.#registeredNodes.get(keyOf(nodeRecord));
      if (registeredNode?.ttl !== ttl || !sameRecord(registeredNode.record, nodeRecord)) return false;
      if (registeredNode.token !== await registeredNode.agent.token()) return false;
      try {
        const recordAtAgent = await retryUntilFound(
          registeredNode.agent,
          (agent) => this.#recordAt(agent, registeredNode.id),
        );
        if (
          recordAtAgent === undefined || !sameRecord(recordAtAgent, nodeRecord) ||
          !await passHealthCheck(registeredNode.agent, registeredNode.id)
        ) return false;
      } catch (error) {
        if (this.#demoteIfUnreachable(registeredNode.agent, error) && this.#agentClients.length > 1) {
          return false;
        }
        throw error;
      }
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const nodeRecord of byNode(record)) {
      const registeredNode = this.#registeredNodes.get(keyOf(nodeRecord));
      if (registeredNode === undefined) await this.#removeForeignNode(nodeRecord);
      else await this.#removeOwnNode(registeredNode, nodeRecord);
      this.#registeredNodes.delete(keyOf(nodeRecord));
    }
  }

  /** Registers a node at an agent, and returns the service id that the node has there. */
  async #registerNode(agent: ConsulClient, registration: Registration): Promise<string> {
    const id = await this.#chooseFreeId(agent, registration.record);
    await registerService(agent, id, registration);
    return id;
  }

  /** Registers a node again, through the same agent address as before. Returns the node's service id. */
  async #registerAgain(previousRegistration: RegisteredNode, registration: Registration): Promise<string> {
    const { agent } = previousRegistration;
    const { record } = registration;
    const id = previousRegistration.id === this.#candidateServiceIdsOf(record)[0]
      ? await this.#chooseFreeId(agent, record)
      : previousRegistration.id;
    await registerService(agent, id, registration);
    const catalogEntries = await this.#catalogEntriesOf(record).catch((): ConsulEntry[] => []);
    if (catalogEntries.length <= 1) return id;
    // The request has reached a different agent, so the node is registered twice. Register it under a new id, so that
    // the old copies can be removed without removing the new copy.
    const newId = `${this.#candidateServiceIdsOf(record).at(-1)}-${hashOf(id)}`;
    await registerService(agent, newId, registration);
    await this.#removeOwnCopies(agent, record, newId);
    return newId;
  }

  async #chooseFreeId(agent: ConsulClient, record: ServiceRecord): Promise<string> {
    const [plainId, hashedId = plainId] = this.#candidateServiceIdsOf(record);
    const recordWithPlainId = await this.#recordAt(agent, plainId!) ??
      [...this.#registeredNodes.values()].find(({ id }) => id === plainId)?.record;
    return recordWithPlainId === undefined || keyOf(recordWithPlainId) === keyOf(record)
      ? plainId!
      : hashedId!;
  }

  async #removeOwnNode(registeredNode: RegisteredNode, record: ServiceRecord): Promise<void> {
    const { agent, id } = registeredNode;
    if (registeredNode.token !== await agent.token() && isSameNode(await this.#recordAt(agent, id), record)) {
      await registerService(agent, id, {
        ...registeredNode,
        service: await this.#options.format.encode(registeredNode.record),
      });
    }
    await this.#removeAt(agent, record, [id]);
    await this.#removeOwnCopies(agent, record);
  }

  /** Deregisters a node at one agent. Returns whether the node was registered there. */
  async #removeAt(
    agent: ConsulClient,
    record: ServiceRecord,
    ids: readonly string[] = this.#candidateServiceIdsOf(record),
  ): Promise<boolean> {
    for (const id of ids) {
      if (isSameNode(await this.#recordAt(agent, id), record)) return await deregisterService(agent, id);
    }
    return false;
  }

  /** Returns the catalog entries of a node that callers can find: one for each registration that passes its checks. */
  async #catalogEntriesOf(record: ServiceRecord): Promise<ConsulEntry[]> {
    const { format, entries } = this.#options;
    const nodeEntries: ConsulEntry[] = [];
    for (const entry of (await entries(record.name)).filter(isServing)) {
      if (isSameNode(await format.decode(entry).catch((): undefined => undefined), record)) {
        nodeEntries.push(entry);
      }
    }
    return nodeEntries;
  }

  /**
   * Removes a node at all agents behind an address, except for the copy with the id `exceptId`. Success is checked in
   * the catalog, because Consul 1.7 also confirms the removal of a node that the agent does not have.
   *
   * @returns The copies that remain.
   */
  async #removeCopies(agent: ConsulClient, record: ServiceRecord, exceptId?: string): Promise<ConsulEntry[]> {
    const reconnectingClient = agent.withoutKeepAlive();
    const skippedIds = new Set<string>();
    for (let attemptCount = 1;; attemptCount *= 2) {
      const copies = (await this.#catalogEntriesOf(record)).filter(({ Service }) => Service.ID !== exceptId);
      if (copies.length === 0 || attemptCount >= MAX_ATTEMPTS) return copies;
      for (const id of new Set(copies.map(({ Service }) => Service.ID))) {
        if (skippedIds.has(id)) continue;
        // Check that the id belongs to this node, because another program may use the same id for a different node at
        // another agent.
        const recordAtAgent = await retryUntilFound(reconnectingClient, (agent) => this.#recordAt(agent, id));
        if (!isSameNode(recordAtAgent, record)) {
          skippedIds.add(id);
          continue;
        }
        for (let sentCount = 0; sentCount < attemptCount; sentCount++) {
          await deregisterService(reconnectingClient, id);
        }
      }
    }
  }

  /**
   * Removes the copies of a node that this process has registered. A copy that remains only causes a warning, because
   * it expires.
   */
  async #removeOwnCopies(agent: ConsulClient, record: ServiceRecord, exceptId?: string): Promise<void> {
    // Ignore a failure to read the catalog. The catalog needs Consul's servers, while an agent also works without them.
    const copies = await this.#removeCopies(agent, record, exceptId).catch((): ConsulEntry[] => []);
    if (copies.length === 0) return;
    this.#options.log.warn(
      "a node stays registered until its time to live ends, because the address of Consul no longer leads to its agent",
      { service: record.name, agents: copies.map(({ Node }) => Node.Node).join() },
    );
  }

  async #removeForeignNode(record: ServiceRecord): Promise<void> {
    const { client, format, entries } = this.#options;
    const results = await Promise.allSettled(this.#agentClients.map(async (agent) => {
      const wasRegistered = await this.#removeAt(agent, record);
      const copies = await this.#removeCopies(agent, record).catch((): ConsulEntry[] => []);
      return wasRegistered && copies.length === 0;
    }));
    if (results.some((result) => result.status === "fulfilled" && result.value)) return;
    for (const entry of await entries(record.name)) {
      if (!isSameNode(await format.decode(entry).catch((): undefined => undefined), record)) continue;
      throw results.find((result) => result.status === "rejected")?.reason ?? client.error(
        "refused",
        `the node is registered at the agent "${entry.Node.Node}". ` +
          `Run there: consul services deregister -id=${entry.Service.ID}`,
      );
    }
  }

  /**
   * Returns the service ids that a node may have at an agent. The first is the node's own id, as in Go Micro. The
   * second ends with a hash. It is for a node that also serves another service or version, or whose id is not valid in
   * a URL path.
   */
  #candidateServiceIdsOf(record: ServiceRecord): readonly string[] {
    const { id } = record.nodes[0]!;
    const consulServiceName = this.#options.format.nameInConsul(record.name) ?? "";
    const hashedId = `${id.replace(/[^\w-]/g, "_")}-${hashOf(consulServiceName, record.version, id)}`;
    // In a namespace, always use the hashed id. All namespaces share the ids of an agent, and a namespace's token may
    // not even see the ids of the others.
    return /^\w[\w.-]*$/.test(id) && consulServiceName === record.name ? [id, hashedId] : [hashedId];
  }

  async #recordAt(agent: ConsulClient, id: string): Promise<ServiceRecord | undefined> {
    const { body: Service } = await agent.get<ConsulService>(`agent/service/${encodeURIComponent(id)}`);
    if (Service === undefined) return undefined;
    const entry: ConsulEntry = { Node: { Node: "", Address: "" }, Service, Checks: [] };
    return await this.#options.format.decode(entry).catch((): undefined => undefined);
  }

  /**
   * If the error means that the agent is unreachable, moves the agent to the end of the list and returns `true`, so
   * that the caller can try another agent.
   */
  #demoteIfUnreachable(agent: ConsulClient, error: unknown): boolean {
    if (failureOf(error) !== "unreachable") return false;
    this.#agentClients = [...this.#agentClients.filter((other) => other !== agent), agent];
    return true;
  }
}

async function registerService(
  agent: ConsulClient,
  ID: string,
  { service: { Service: Name, ...rest }, ttl }: Registration,
): Promise<void> {
  const ttlCheck = {
    Name: "Renewed by its process",
    TTL: `${Math.ceil(ttl)}ms`,
    DeregisterCriticalServiceAfter: `${Math.ceil(Math.max(MIN_DEREGISTER_DELAY, ttl))}ms`,
    Status: "passing",
  };
  await agent.putIdempotent("agent/service/register", { ...rest, ID, Name, Check: ttlCheck });
  // Pass the check explicitly, because a check that already exists keeps its status, which may be critical.
  if (await passHealthCheck(agent, ID)) return;
  throw agent.error(
    "refused",
    "the agent has not registered the node. Is it Consul, or a load balancer for very many agents?",
  );
}

function passHealthCheck(address: ConsulClient, id: string): Promise<boolean> {
  return retryUntilFound(address, (agent) => agent.putIdempotent(`agent/check/pass/service:${id}`));
}

function deregisterService(agent: ConsulClient, id: string): Promise<boolean> {
  return agent.putIdempotent(`agent/service/deregister/${encodeURIComponent(id)}`);
}

/** Repeats a request over new connections, until it reaches an agent that knows the service or check in question. */
async function retryUntilFound<T>(
  address: ConsulClient,
  request: (agent: ConsulClient) => Promise<T>,
): Promise<T> {
  let result = await request(address);
  for (let attempt = 1; !result && attempt < MAX_ATTEMPTS; attempt++) {
    result = await request(address.withoutKeepAlive());
  }
  return result;
}

/**
 * Whether `registeredRecord` is the node of `record`. A node with the same key that another process has registered at a
 * different address does not count.
 */
function isSameNode(registeredRecord: ServiceRecord | undefined, record: ServiceRecord): boolean {
  const { address } = record.nodes[0]!;
  return registeredRecord !== undefined && keyOf(registeredRecord) === keyOf(record) &&
    (address === "" || registeredRecord.nodes[0]!.address === address);
}
