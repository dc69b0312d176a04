/**
 * Registers nodes at Consul's agents. A registration lives at one agent, which alone can renew and remove it.
 *
 * @module
 */

import type { ConsulClient } from "../../engine/consul.ts";
import { failureOf } from "../../engine/errors.ts";
import { sameRecord, type ServiceRecord } from "../../model/record.ts";
import type { RecordWriter } from "../followed.ts";
import { byNode, keyOf } from "../registration.ts";
import { hashOf } from "../stored/format.ts";
import type { ConsulEntry, ConsulFormat, ConsulService } from "./format.ts";

/** Consul removes a node with a failed check after a minute at the earliest. */
const REMOVAL = 60_000;

/** Options of {@link Agents}. */
export interface AgentsOptions {
  /** All agents. */
  readonly client: ConsulClient;
  /** Translates records. */
  readonly format: ConsulFormat;
  /** Returns the entries of a service at all agents, also those that fail a check. */
  readonly entries: (service: string) => Promise<readonly ConsulEntry[]>;
}

/** A node that this process has registered. */
interface Own {
  readonly record: ServiceRecord;
  readonly ttl: number;
  readonly agent: ConsulClient;
  readonly id: string;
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
      const agents = this.#agents;
      for (const agent of agents) {
        try {
          const id = await this.#register(agent, { record: one, service, ttl });
          this.#own.set(keyOf(one), { record: one, ttl, agent, id });
          // If that agent is gone, its registration expires.
          if (before !== undefined && before.agent !== agent) {
            this.#removeAt(before.agent, one).catch(() => {});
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
      try {
        const there = await this.#recordAt(own.agent, own.id);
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
      else await this.#removeAt(own.agent, one);
      this.#own.delete(keyOf(one));
    }
  }

  /** Returns the id at the agent. */
  async #register(
    agent: ConsulClient,
    { record, service: { Service: Name, ...rest }, ttl }: {
      readonly record: ServiceRecord;
      readonly service: Omit<ConsulService, "ID">;
      readonly ttl: number;
    },
  ): Promise<string> {
    const [usual, second] = this.#idsOf(record);
    const there = await this.#recordAt(agent, usual!);
    const isFree = there === undefined
      ? this.#own.get(keyOf(record))?.id !== second || second === undefined
      : keyOf(there) === keyOf(record);
    const ID = isFree ? usual! : second ?? usual!;
    const Check = {
      Name: "Renewed by its process",
      TTL: `${Math.ceil(ttl)}ms`,
      DeregisterCriticalServiceAfter: `${Math.ceil(Math.max(REMOVAL, ttl))}ms`,
      Status: "passing",
    };
    await agent.tell("agent/service/register", { ...rest, ID, Name, Check });
    // A check that exists keeps its status, which may be critical.
    if (!await pass(agent, ID)) {
      throw agent.error("refused", "the agent has not registered the node. Is it Consul?");
    }
    return ID;
  }

  /** Returns whether the agent had the node. */
  async #removeAt(agent: ConsulClient, record: ServiceRecord): Promise<boolean> {
    for (const id of this.#idsOf(record)) {
      if (isNode(await this.#recordAt(agent, id), record)) {
        return await agent.tell(`agent/service/deregister/${id}`);
      }
    }
    return false;
  }

  async #removeAnothers(record: ServiceRecord): Promise<void> {
    const { client, format, entries } = this.#options;
    const results = await Promise.allSettled(this.#agents.map((agent) => this.#removeAt(agent, record)));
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
    const { body: Service } = await agent.get<ConsulService>(`agent/service/${id}`);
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

function pass(agent: ConsulClient, id: string): Promise<boolean> {
  return agent.tell(`agent/check/pass/service:${id}`);
}

/** A node that another process has registered at another address is not the same. */
function isNode(there: ServiceRecord | undefined, record: ServiceRecord): boolean {
  const { address } = record.nodes[0]!;
  return there !== undefined && keyOf(there) === keyOf(record) &&
    (address === "" || there.nodes[0]!.address === address);
}
