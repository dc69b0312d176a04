/**
 * The service `shop` with the workflow `order`, and the service `shipping` with the workflow `ship`, on separate stores.
 *
 * @module
 */

import { z } from "zod";
import { type Interceptor, Service } from "../../../mod.ts";
import { type Flow, Workflow, workflows } from "../../../os/mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import { joinResponseMessages } from "../../../os/workflow/inspect/messages.ts";
import { definePlugin, type PluginContext } from "../../../plugin.ts";
import { debugAsOwner } from "../owner_debug.ts";
import { WorkflowWorld } from "./workflow_world.ts";

type Method = (input: void, flow: Flow) => unknown;
type Around = (perform: () => Promise<unknown>, operation: string) => Promise<unknown>;

/** Calls `ship` from a parent. */
export function ship(flow: Flow, input?: void, options?: object, name = "parcel") {
  return flow.call(name, workflows<{ ship: Method }>(flow, "shipping").ship, input, options);
}

/** See the module. */
export class ShippingWorld extends WorkflowWorld {
  readonly shippingMemory: KvMemory = new KvMemory(this);
  /** The operations that parents have sent to `shipping`, such as `start`. */
  readonly calls: string[] = [];
  /** Sends the first request of a parent again, as a network that has delayed it. */
  repeatStart: (() => Promise<unknown>) | undefined;
  /** May change what becomes of each of these operations. */
  around: Around = (perform) => perform();

  /** Starts a node of `shipping`. */
  async shipping(method: Method, options = {}, process = {}) {
    @Service("shipping")
    class Shipping {
      @Workflow({ output: z.unknown(), ...options })
      ship(input: void, flow: Flow) {
        return method(input, flow);
      }
    }
    const service = await this.serveShipping(Shipping, process);
    const client = workflows<Shipping>(await this.mesh(), "shipping");
    return { service, stop: () => this.until(service.stop()), run: client.ship };
  }

  /** Starts a node of a class on the store of `shipping`. */
  async serveShipping(Class: new () => object, process = {}) {
    const kvOn = (name: string, memory: KvMemory) =>
      definePlugin({ kind: "kv", name, create: ({ system }: PluginContext) => new MemoryKv(system, memory) });
    const watch: Interceptor = (next) => async (call) => {
      if (!Object.hasOwn(Object(call.input), "parent")) return await next(call);
      const operation = call.definition!.metadata!.muon_operation!;
      this.calls.push(operation);
      const { endpoint, input, metadata } = call;
      this.repeatStart ??= async () =>
        await (await this.mesh()).call("shipping", endpoint, input, { metadata });
      return await this.around(async () => await next(call), operation);
    };
    const service = await this.serve((one) => one.handle(Class), {
      // The two services share only the key that signs tokens.
      plugins: [kvOn("shared", this.memory), kvOn("apart", this.shippingMemory)],
      settings: { kv: "shared:,muon.flow=apart:" },
      interceptors: [watch],
      ...process,
    });
    this.own({ [Symbol.asyncDispose]: () => this.until(service.stop()) });
    return service;
  }

  /** Sends the request of an operator to `order` or `ship`. */
  async operate(workflow: "order" | "ship", request: object) {
    const service = workflow === "order" ? "shop" : "shipping";
    const messages = await debugAsOwner(this, "Debug.Workflows", { workflow, ...request }, { service });
    return await joinResponseMessages(messages as never);
  }

  /** Returns the ids of the stored runs of `shipping`. */
  children() {
    return this.shippingMemory.list("muon.flow/run/").map(({ key }) =>
      decodeURIComponent(key.split("/").at(-1)!)
    );
  }
}
