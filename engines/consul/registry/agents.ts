/**
 * Registers nodes at Consul's agents. A registration lives at one agent, which alone can renew and remove it. An
 * address may lead to several agents, as that of a load balancer does, so a request may reach another agent.
 *
 * @module
 */

import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { sameRecord, type ServiceRecord } from "../../../runtime/model/record/record.ts";
import type { RecordWriter } from "../../../runtime/registry/followed.ts";
import { byNode, keyOf } from "../../../runtime/registry/registration.ts";
import { hashOf } from "../../../runtime/registry/stored/format.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { ConsulClient } from "../client/consul.ts";
import { type ConsulEntry, type ConsulFormat, type ConsulService, isServing } from "./format.ts";

/** Consul removes a node with a failed check after a minute at the earliest. */
const REMOVAL = 60_000;
/** How often a request is repeated to reach the agent that has a node. */
const ATTEMPTS = 64;

/** Options of {@link Agents}. */
export interface AgentsOptions {
  /** All agents. */
  readonly client: ConsulClient;
  /** Translates records. */
  readonly format: ConsulFormat;
  /** Returns the entries of a service at all agents, also those that fail a check. */
  readonly entries: (service: string) => Promise<readonly ConsulEntry[]>;
  /** Logs if a registration cannot be removed. */
  readonly log: Logger;
}

/** A node that this process has registered. */
interface Own {
  readonly record: ServiceRecord;
  readonly ttl: number;
  readonly agent: ConsulClient;
  readonly id: string;
  /** The agent updates the catalog with the token of the registration, so a new token needs a new registration. */
  readonly token: string | undefined;
}

/** A node, and its registration for an agent. */
interface Registration {
  readonly record: ServiceRecord;
  readonly service: Omit<ConsulService, "ID">;
  readonly ttl: number;
}

/** Registers at the first agent that responds, and moves a node to the next one if its agent no longer does. */
export class Agents implements RecordWriter {
  readonly #options: AgentsOptions;
  /** Those that have failed are last. */
  #agents: readonly ConsulClient[];
  readonly #own = new Map<string, Own>();

  constructor(options: AgentsOptions) {
    this.#options = options;
    this.#agents = options.client.agents();
  }

  async put(record: ServiceRecord, ttl: number): Promise<void> {
    for (const one of byNode(record)) {
      const service = await this.#options.format.encode(one);
      const before = this.#own.get(keyOf(one));
      const token = await this.#options.client.token();
      const agents = this.#agents;
      for (const agent of agents) {
        try {
          const id = before?.agent === agent
            ? await this.#update(before, { record: one, service, ttl })
            : await this.#register(agent, { record: one, service, ttl });
          this.#own.set(keyOf(one), { record: one, ttl, agent, id, token });
          // If that agent is gone, its registration expires.
          if (before !== undefined && before.agent !== agent) {
            this.#removeAt(before.agent, one, [before.id]).catch(() => {});
          }
          break;
        } catch (error) {
          if (!this.#leave(agent, error) || agent === agents.at(-1)) throw error;
        }
      }
    }
  }

  async renew(record: ServiceRecord, ttl: number): Promise<boolean> {
    for (const one of byNode(record)) {
      const own = this.#own.get(keyOf(one));
      if (own?.ttl !== ttl || !sameRecord(own.record, one)) return false;
      if (own.token !== await own.agent.token()) return false;
      try {
        const there = await seek(own.agent, (agent) => this.#recordAt(agent, own.id));
        if (there === undefined || !sameRecord(there, one) || !await pass(own.agent, own.id)) return false;
      } catch (error) {
        if (this.#leave(own.agent, error) && this.#agents.length > 1) return false;
        throw error;
      }
    }
    return true;
  }

  async remove(record: ServiceRecord): Promise<void> {
    for (const one of byNode(record)) {
      const own = this.#own.get(keyOf(one));
      if (own === undefined) await this.#removeAnothers(one);
      else await this.#removeOwn(own, one);
      this.#own.delete(keyOf(one));
    }
  }

  /** Returns the id at the agent. */
  async #register(agent: ConsulClient, registration: Registration): Promise<string> {
    const id = await this.#freeId(agent, registration.record);
    await write(agent, id, registration);
    return id;
  }

  /** Registers a node again at the same address. Returns its id. */
  async #update(before: Own, registration: Registration): Promise<string> {
    const { agent } = before;
    const { record } = registration;
    const id = before.id === this.#idsOf(record)[0] ? await this.#freeId(agent, record) : before.id;
    await write(agent, id, registration);
    const copies = await this.#copiesOf(record).catch((): ConsulEntry[] => []);
    if (copies.length <= 1) return id;
    // Another agent has taken the request. Only with a new id can the old copies be removed without the new copy.
    const newId = `${this.#idsOf(record).at(-1)}-${hashOf(id)}`;
    await write(agent, newId, registration);
    await this.#removeOwnCopies(agent, record, newId);
    return newId;
  }

  async #freeId(agent: ConsulClient, record: ServiceRecord): Promise<string> {
    const [usual, second = usual] = this.#idsOf(record);
    const holder = await this.#recordAt(agent, usual!) ??
      [...this.#own.values()].find(({ id }) => id === usual)?.record;
    return holder === undefined || keyOf(holder) === keyOf(record) ? usual! : second!;
  }

  async #removeOwn(own: Own, record: ServiceRecord): Promise<void> {
    const { agent, id } = own;
    if (own.token !== await agent.token() && isNode(await this.#recordAt(agent, id), record)) {
      await write(agent, id, { ...own, service: await this.#options.format.encode(own.record) });
    }
    await this.#removeAt(agent, record, [id]);
    await this.#removeOwnCopies(agent, record);
  }

  /** Returns whether the agent had the node. */
  async #removeAt(
    agent: ConsulClient,
    record: ServiceRecord,
    ids: readonly string[] = this.#idsOf(record),
  ): Promise<boolean> {
    for (const id of ids) {
      if (isNode(await this.#recordAt(agent, id), record)) return await deregister(agent, id);
    }
    return false;
  }

  /** Returns the entries of a node that callers find. */
  async #copiesOf(record: ServiceRecord): Promise<ConsulEntry[]> {
    const { format, entries } = this.#options;
    const copies: ConsulEntry[] = [];
    for (const entry of (await entries(record.name)).filter(isServing)) {
      if (isNode(await format.decode(entry).catch((): undefined => undefined), record)) copies.push(entry);
    }
    return copies;
  }

  /**
   * Removes a node at all agents behind an address, except for the copy with the id `kept`. Only the catalog shows
   * success: Consul 1.7 also confirms the removal of a node that the agent does not have.
   *
   * @returns The copies that remain.
   */
  async #removeCopies(agent: ConsulClient, record: ServiceRecord, kept?: string): Promise<ConsulEntry[]> {
    const anyAgent = agent.reconnecting();
    const unreachable = new Set<string>();
    for (let attempts = 1;; attempts *= 2) {
      const copies = (await this.#copiesOf(record)).filter(({ Service }) => Service.ID !== kept);
      if (copies.length === 0 || attempts >= ATTEMPTS) return copies;
      for (const id of new Set(copies.map(({ Service }) => Service.ID))) {
        if (unreachable.has(id)) continue;
        // Another program may use the same id for another node at another agent.
        const there = await seek(anyAgent, (agent) => this.#recordAt(agent, id));
        if (!isNode(there, record)) {
          unreachable.add(id);
          continue;
        }
        for (let sent = 0; sent < attempts; sent++) await deregister(anyAgent, id);
      }
    }
  }

  /** A copy that remains is no failure, as it expires. */
  async #removeOwnCopies(agent: ConsulClient, record: ServiceRecord, kept?: string): Promise<void> {
    // An agent works without Consul's servers, but the catalog does not.
    const copies = await this.#removeCopies(agent, record, kept).catch((): ConsulEntry[] => []);
    if (copies.length === 0) return;
    this.#options.log.warn(
      "a node stays registered until its time to live ends, because the address of Consul no longer leads to its agent",
      { service: record.name, agents: copies.map(({ Node }) => Node.Node).join() },
    );
  }

  async #removeAnothers(record: ServiceRecord): Promise<void> {
    const { client, format, entries } = this.#options;
    const results = await Promise.allSettled(this.#agents.map(async (agent) => {
      const wasThere = await this.#removeAt(agent, record);
      const copies = await this.#removeCopies(agent, record).catch((): ConsulEntry[] => []);
      return wasThere && copies.length === 0;
    }));
    if (results.some((result) => result.status === "fulfilled" && result.value)) return;
    for (const entry of await entries(record.name)) {
      if (!isNode(await format.decode(entry).catch((): undefined => undefined), record)) continue;
      throw results.find((result) => result.status === "rejected")?.reason ?? client.error(
        "refused",
        `the node is registered at the agent "${entry.Node.Node}". ` +
          `Run there: consul services deregister -id=${entry.Service.ID}`,
      );
    }
  }

  /**
   * Returns the ids that a node may have at an agent. Go Micro's is the node's own. The second is for a node that also
   * serves another service or version, or whose id cannot stand in a path.
   */
  #idsOf(record: ServiceRecord): readonly string[] {
    const { id } = record.nodes[0]!;
    const name = this.#options.format.nameInConsul(record.name) ?? "";
    const second = `${id.replace(/[^\w-]/g, "_")}-${hashOf(name, record.version, id)}`;
    // All namespaces share the ids of an agent, whose tokens may not even see each other's.
    return /^\w[\w.-]*$/.test(id) && name === record.name ? [id, second] : [second];
  }

  async #recordAt(agent: ConsulClient, id: string): Promise<ServiceRecord | undefined> {
    const { body: Service } = await agent.get<ConsulService>(`agent/service/${encodeURIComponent(id)}`);
    if (Service === undefined) return undefined;
    const entry: ConsulEntry = { Node: { Node: "", Address: "" }, Service, Checks: [] };
    return await this.#options.format.decode(entry).catch((): undefined => undefined);
  }

  /** Returns whether another agent may do better. */
  #leave(agent: ConsulClient, error: unknown): boolean {
    if (failureOf(error) !== "unreachable") return false;
    this.#agents = [...this.#agents.filter((other) => other !== agent), agent];
    return true;
  }
}

async function write(
  agent: ConsulClient,
  ID: string,
  { service: { Service: Name, ...rest }, ttl }: Registration,
): Promise<void> {
  const Check = {
    Name: "Renewed by its process",
    TTL: `${Math.ceil(ttl)}ms`,
    DeregisterCriticalServiceAfter: `${Math.ceil(Math.max(REMOVAL, ttl))}ms`,
    Status: "passing",
  };
  await agent.tell("agent/service/register", { ...rest, ID, Name, Check });
  // A check that exists keeps its status, which may be critical.
  if (await pass(agent, ID)) return;
  throw agent.error(
    "refused",
    "the agent has not registered the node. Is it Consul, or a load balancer for very many agents?",
  );
}

function pass(address: ConsulClient, id: string): Promise<boolean> {
  return seek(address, (agent) => agent.tell(`agent/check/pass/service:${id}`));
}

function deregister(agent: ConsulClient, id: string): Promise<boolean> {
  return agent.tell(`agent/service/deregister/${encodeURIComponent(id)}`);
}

/** Repeats a request over new connections, until it reaches an agent that knows its subject. */
async function seek<T>(address: ConsulClient, request: (agent: ConsulClient) => Promise<T>): Promise<T> {
  let result = await request(address);
  for (let attempt = 1; !result && attempt < ATTEMPTS; attempt++) {
    result = await request(address.reconnecting());
  }
  return result;
}

/** A node that another process has registered at another address is not the same. */
function isNode(there: ServiceRecord | undefined, record: ServiceRecord): boolean {
  const { address } = record.nodes[0]!;
  return there !== undefined && keyOf(there) === keyOf(record) &&
    (address === "" || there.nodes[0]!.address === address);
}
