/**
 * Nodes of one service on a virtual clock, whose check `database` the test controls.
 *
 * @module
 */

import { setImmediate } from "node:timers";
import { z } from "zod";
import {
  connect,
  createService,
  type Mesh,
  type MeshOptions,
  Method,
  Service,
  type ServiceOptions,
} from "../../../mod.ts";
import { foreignRecord } from "../../../runtime/registry/internal/foreign.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../../runtime/registry/memory/memory.ts";
import type { Registry } from "../../../runtime/registry/registry.ts";
import { registryThat, within, type World, world } from "./service_world.ts";

/** A check that fails with a secret in its error. */
export function broken(): never {
  throw new Error("cannot reach postgres://app:hunter2@db/shpo");
}

/** A check that passes. */
export function working(): void {}

/** A running node. */
export interface BillingNode {
  readonly service: Service;
  /** What its check does. */
  check: () => unknown;
  /** How often its check was started. */
  checked: number;
}

/** The nodes of the service `billing`. Its method `who` returns the id of the node. */
export class BillingNodes implements AsyncDisposable {
  readonly world: World = world();
  readonly options: MeshOptions;
  readonly #stack = new AsyncDisposableStack();
  /** Gets the bare addresses of the nodes, as DNS does. They stay after a stop. */
  readonly #list: Registry | undefined;
  readonly #protocol: string;
  #port = 9_000;

  /** @param kind Whether the nodes write their `records`, or a read-only registry has their `addresses`. */
  constructor(kind: "records" | "addresses" = "records", protocol = "muon") {
    this.#protocol = protocol;
    const { system, clock, registry, options: { log } } = this.world;
    const store = new MemoryRegistryStore(clock);
    this.#list = kind === "addresses" ? createMemoryRegistry({ system, store }) : undefined;
    const shared = this.#list === undefined ? registry : registryThat(this.#list, { readOnly: true });
    this.options = { system, log: log!, broker: "memory", registry: shared };
  }

  /** Starts a node. `also` is a further class of the service. */
  async start(
    id: string,
    check: () => unknown,
    { also, ...options }: ServiceOptions & { readonly also?: object } = {},
  ): Promise<BillingNode> {
    @Service("billing")
    class Billing {
      @Method({ http: "GET /who", output: z.string() })
      who(): string {
        return id;
      }
    }
    const address = `127.0.0.1:${this.#port++}`;
    const database = (): unknown => {
      node.checked++;
      return node.check();
    };
    const service = createService({ ...this.options, id, address, checks: { database }, ...options });
    const node: BillingNode = { service: this.#stack.use(service).handle(Billing), check, checked: 0 };
    if (also !== undefined) service.handle(also);
    await service.start();
    const listed = foreignRecord({ service: "billing", id, address, hints: [this.#protocol] }, new Map());
    await this.#list?.register(listed, { ttl: 3_600_000 });
    await this.pass(0);
    return node;
  }

  /** Connects a caller that takes the nodes in turn. */
  async caller(options: MeshOptions = {}): Promise<Mesh> {
    return this.#stack.use(await connect({ ...this.options, selector: "roundrobin", ...options }));
  }

  /** Makes some calls, and returns the ids of the nodes that got any. */
  async called(mesh: Mesh): Promise<string> {
    const calls = Array.from({ length: 6 }, () => mesh.call<string>("billing", "Billing.Who"));
    return [...new Set(await within(this.world.clock, Promise.all(calls)))].sort().join();
  }

  /** Lets time pass in steps, between which the nodes can respond to each other. */
  async pass(ms: number): Promise<void> {
    for (let left = ms; left >= 0; left -= 100) {
      await this.world.clock.advance(Math.min(100, left));
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return within(this.world.clock, this.#stack.disposeAsync());
  }
}
