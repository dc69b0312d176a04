/**
 * Nodes with shared limits on one virtual clock and one store.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { createService, ServiceOptions } from "../../../mod.ts";
import { type Kv, limit, type SharedLimitOptions } from "../../../os/mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import { definePlugin, type System } from "../../../plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { AuthWorld } from "./auth_world.ts";

type Service = ReturnType<typeof createService>;

/** A running node. */
interface LimitNode {
  readonly service: Service;
  /** Runs each use of the store, and may disturb it. */
  around<T>(perform: () => Promise<T>): Promise<T>;
}

/** See the module. */
export class LimitWorld extends AuthWorld {
  readonly memory = new KvMemory(this);
  /** The events that have reached their method, each with the time in ms. */
  readonly began: string[] = [];
  deliveries = 0;
  reads = 0;
  commits = 0;
  readonly #zero = this.clock.now();

  /** Starts a node. */
  async node(add: (service: Service) => unknown, options: ServiceOptions = {}): Promise<LimitNode> {
    const node: Pick<LimitNode, "around"> = { around: (perform) => perform() };
    const create = ({ system }: { readonly system: System }): Kv => {
      const kv = new MemoryKv(system, this.memory);
      return {
        name: "played",
        can: { ...kv.can, steps: 4 },
        get: (key) => {
          this.reads++;
          return node.around(() => kv.get(key));
        },
        commit: (steps) => {
          assert.ok(steps.length <= 4);
          this.commits++;
          return node.around(() => kv.commit(steps));
        },
        list: (prefix, how) => kv.list(prefix, how),
        watch: (prefix, how) => kv.watch(prefix, how),
        [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
      };
    };
    const plugins = [definePlugin({ kind: "kv", name: "played", create })];
    const service = await this.serve(add, { plugins, settings: { kv: "played:" }, ...options });
    return Object.assign(node, { service });
  }

  /** Starts a member of a queue whose events have one attempt. An event is a text, and its first letter is its key. */
  subscriber(
    limits: Partial<SharedLimitOptions<string>>,
    { takes = 0, ...options } = {},
  ): Promise<LimitNode> {
    // An interceptor would not see the rechecks.
    const withScope = (begin: () => void): void => {
      this.deliveries++;
      begin();
    };
    const handle = async (event: unknown) => {
      this.began.push(`${event} ${this.clock.now() - this.#zero}`);
      if (takes > 0) await sleep(this.clock, takes);
    };
    const interceptors = [limit<string>({ shared: true, by: (_, event) => event[0], ...limits })];
    const subscription = { queue: "hooks", retry: { attempts: 1 }, interceptors, ...options };
    return this.node((service) => service.subscribe("hook", handle, subscription), {
      name: "hooks",
      withScope,
    });
  }

  /** Publishes events, one after another. */
  async publish({ service }: LimitNode, ...events: unknown[]): Promise<void> {
    for (const event of events) {
      await service.publish("hook", event);
      await this.clock.advance(0);
    }
  }
}
