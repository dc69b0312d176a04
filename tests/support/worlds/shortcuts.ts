/** Nodes with one method, for tests of `once` and `cached`. */
import type { Context, ServiceOptions } from "../../../mod.ts";
import memory from "../../../os/store/drivers/memory.ts";
import type { Kv } from "../../../os/store/kv.ts";
import { definePlugin } from "../../../plugin.ts";
import { AuthWorld } from "./auth_world.ts";

/** Returns the service `shop`, whose methods all have the same options. */
export function shopWith(
  options: object,
  { members = ["run"], ...service }: { members?: string[]; [option: string]: unknown } = {},
) {
  return {
    name: "shop",
    version: "1.0.0",
    handler: "Shop",
    metadata: {},
    forward: [],
    subscriptions: [],
    endpoints: members.map((member) => ({
      name: `Shop.${member[0]!.toUpperCase()}${member.slice(1)}`,
      member,
      idempotent: false,
      ...options,
    })),
    ...service,
  };
}

/** Starts two nodes of `shop` and a client. Calls go to the nodes by turns. `runs` has the input of each run. */
export async function twoNodes(
  options: object,
  handler: (input: unknown, ctx: Context, run: number) => unknown,
  { nodes = 2, process = {} as ServiceOptions, ...service } = {},
) {
  const world = new AuthWorld();
  const runs: unknown[] = [];
  const run = (input: unknown, ctx: Context) => (runs.push(input), handler(input, ctx, runs.length));
  const definition = shopWith(options, { members: ["run", "other"], ...service });
  const services = [];
  for (let count = 0; count < nodes; count++) {
    services.push(await world.serve((service) => service.handle(definition, { run, other: run }), process));
  }
  const mesh = await world.mesh({ selector: "roundrobin" });
  const shop = mesh.client("shop");
  const { clock } = world;
  return {
    world,
    clock,
    mesh,
    shop,
    runs,
    services,
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

/** Returns options for a store in memory with other abilities. `around` runs around each operation. */
export function storeWith(
  can = {},
  around = <T>(_name: string, work: () => Promise<T>, _key?: string) => work(),
) {
  const plugin = definePlugin({
    kind: "kv",
    name: "odd",
    async create(context): Promise<Kv> {
      const kv = await memory.create(context) as Kv;
      return {
        name: "odd",
        can: { ...kv.can, ...can },
        get: (key) => around("get", () => kv.get(key), key),
        commit: (steps) => around("commit", () => kv.commit(steps)),
        list: (prefix) => kv.list(prefix),
        watch: (prefix, options) => kv.watch(prefix, options),
        [Symbol.asyncDispose]: () => kv[Symbol.asyncDispose](),
      };
    },
  });
  return { plugins: [plugin], settings: { kv: "odd" } };
}
