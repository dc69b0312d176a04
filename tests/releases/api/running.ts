/**
 * The public names that no type has: commands, flags, variables, plugins, metrics, endpoints and routes.
 *
 * @module
 */

import { Hono } from "hono";
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import {
  createService,
  type Service,
  Service as Served,
  SILENT,
  system as realSystem,
  topic,
} from "../../../mod.ts";
import { BUILT_IN_AUTH_PROVIDERS as AUTH } from "../../../os/auth/provider.ts";
import { DB_STORE_KIND as DB } from "../../../os/db/databases.ts";
import { KV_STORE_KIND } from "../../../os/kv/kinds.ts";
import { config, event, Every, kv } from "../../../os/mod.ts";
import { serveOs } from "../../../os/services.ts";
import type { System } from "../../../plugin.ts";
import { BUILT_IN } from "../../../preset.ts";
import { FLAGS } from "../../../runtime/config/flag_table.ts";
import { type ReadOptions, readSettings } from "../../../runtime/config/flags.ts";
import { PluginCatalog } from "../../../runtime/config/plugin_catalog.ts";
import { createGossipRegistry } from "../../../runtime/registry/gossip/gossip.ts";
import { debugEntries } from "../../../runtime/server/debug.ts";
import { OPS_PATHS } from "../../../runtime/server/ops.ts";
import { createVirtualSystem, VirtualClock, VirtualNetwork } from "../../../testing.ts";
import { COMMON_FLAGS, PROXY_FLAGS, WORKER_COMMANDS, WORKER_FLAGS } from "../../../toolkit/cli/command.ts";
import { COMMANDS } from "../../../toolkit/cli/commands.ts";
import { COMMAND_VARIABLES } from "../../../runtime/config/unknown_variables.ts";
import { main } from "../../../toolkit/cli/main.ts";
import { add, type List } from "./list.ts";

/** The servers of `muon` cannot list their routes, so these are requested. Add new ones here. */
const REQUESTS: Readonly<Record<string, readonly string[]>> = {
  "api --enable_rpc --enable_stats": [
    "GET/healthz",
    "GET/readyz",
    "GET/metrics",
    "GET/stats",
    "GET/docs",
    "GET/openapi.json",
    "POST/rpc",
  ],
  mcp: ["GET/healthz", "POST/mcp"],
  sidecar: [
    "GET/health",
    "GET/healthz",
    "POST/rpc",
    "POST/broker",
    "GET/registry",
    "POST/registry",
    "DELETE/registry",
    "POST/publish/topic",
    "POST/service/method",
    "POST/-/command",
  ],
  web: ["GET/", "GET/healthz"],
};

const IN_MEMORY = { registry: "memory", broker: "memory", log: SILENT } as const;

/** Runs services and commands on virtual machines, and returns the names that they have. */
export async function runningNames(): Promise<List> {
  const list: List = new Map();
  await addSettings(list);
  await addService(list);
  for (const [line, requests] of Object.entries(REQUESTS)) await addRoutes(list, { line, requests });
  return list;
}

/** Returns a machine without variables, which lists those that are asked for. */
function machine(list: List): { system: System; clock: VirtualClock; network: VirtualNetwork } {
  const clock = new VirtualClock();
  const network = new VirtualNetwork();
  const system = createVirtualSystem({ clock, network, seed: 1 });
  system.platform.env = (name) => void add(list, "variables", [name]);
  return { system, clock, network };
}

async function addSettings(list: List): Promise<void> {
  const { platform } = machine(list).system;
  const read = (options: Partial<ReadOptions>) => {
    const catalog = new PluginCatalog({ platform, builtIn: BUILT_IN, options: {} });
    return readSettings(platform, { args: false, scope: "service", catalog, ...options });
  };
  for (const [name, { mesh }] of Object.entries(FLAGS)) {
    add(list, "flags service", [name]);
    if (mesh) add(list, "flags muon", [name]);
  }
  add(list, "plugins selector", BUILT_IN.strategies);
  const tables = [BUILT_IN.plugins, BUILT_IN.deprecated ?? {}, {
    kv: KV_STORE_KIND.builtIn,
    db: DB.builtIn,
    auth: AUTH,
  }];
  for (const [kind, table] of tables.flatMap((each) => Object.entries<typeof KV_STORE_KIND.builtIn>(each))) {
    for (const [name, load] of Object.entries(table)) {
      add(list, `plugins ${kind}`, [name]);
      add(list, `flags ${kind} ${name}`, Object.keys(Object((await load()).default).flags ?? {}));
      await read({ args: [`--${kind}`, name] });
    }
  }
  for (const { name, aliases = [], remote, load } of COMMANDS) {
    const { flags, serviceFlags = [] } = (await load()).default;
    const own = {
      ...COMMON_FLAGS,
      ...remote && PROXY_FLAGS,
      ...WORKER_COMMANDS.includes(name) && WORKER_FLAGS,
      ...flags,
    };
    add(list, "commands", [name, ...aliases]);
    add(list, `flags muon ${name}`, [...Object.keys(own), ...serviceFlags]);
    await read({ scope: "mesh", own, ownVariables: COMMAND_VARIABLES });
  }
}

/** Runs the services of the OS. A metric appears only once it has a value, so calls and an event fail. */
async function addService(list: List): Promise<void> {
  const { system, clock, network } = machine(list);
  const settle = async <T>(work: PromiseLike<T>): Promise<T> =>
    (await Promise.all([work, clock.advance(15_000)]))[0];
  const service = createService({ ...IN_MEMORY, system, settings: { kv: "memory:", db: "memory:" } });
  const routes = new Hono();
  const app = service.app.bind(service);
  service.app = (given): Service => {
    if (typeof given === "function") given(routes as never);
    return app(given);
  };
  serveOs(service).subscribe("topic", () => Promise.reject(new Error("fails")), { retry: { attempts: 2 } });
  await settle(service.start());
  add(list, "routes os", routes.routes.map(({ method, path }) => method + path));
  for (const { name } of await service.registry.listServices()) {
    // That service exists only for the subscription above.
    if (name.endsWith(".events")) continue;
    const [record] = await service.registry.getService(name);
    add(list, `endpoints ${name}`, record!.endpoints.map(({ name }) => name));
  }
  add(list, "endpoints service", new Map(debugEntries({ definition: {} } as never, {} as never)).keys());
  for (const path of OPS_PATHS) {
    const { ok } = await settle(network.fetch(`http://${service.address}${path}`));
    if (ok) add(list, "routes service", [`GET${path}`]);
  }

  const nodes = ["1", "2"].map((id) => ({ id, address: `127.0.0.1:${id}`, metadata: { muon: "muon.v1" } }));
  await service.registry.register({ name: "gone", version: "1", metadata: {}, endpoints: [], nodes }, {
    ttl: 600_000,
  });
  await settle(assert.rejects(async () => await service.call("gone", "Gone.Call", {}, { retries: 8 })));
  await settle(service.publish("topic", {}));
  await using gossip = await createGossipRegistry({
    system: await realSystem(),
    address: "127.0.0.1:0",
    insecure: true,
  });
  addMetrics(list, await settle(service.metrics()) + gossip.metrics!());
  await settle(service.stop());
  await addBacklogMetrics(list);
}

/** Runs a service with a queue, a job, a config, and events for later. */
async function addBacklogMetrics(list: List): Promise<void> {
  const { system, clock } = machine(list);
  const settle = async <T>(work: PromiseLike<T>): Promise<T> =>
    (await Promise.all([work, clock.advance(1_000)]))[0];
  const schema = {
    "~standard": { version: 1, vendor: "none", validate: (value: unknown) => ({ value }) },
  } as const;
  const due = topic("due", schema);
  @Served("jobs")
  class Jobs {
    @Every(60_000)
    sweep(): void {}
  }
  // A virtual machine knows neither.
  const platform = Object.assign(system.platform, { memory: () => 1, cpuTime: () => 1 });
  const uses = [config("shop", schema)];
  const service = createService({
    ...IN_MEMORY,
    system: { ...system, platform },
    settings: { kv: "memory:" },
    uses,
  })
    .handle(Jobs).subscribe(due, () => {}, { queue: "queue" });
  await settle(service.start());
  await settle(service.publish(due, 1, { delay: 60_000 }));
  await settle(service.use(kv("notes", schema)).set("a", 1, { publish: event(due, 1) }));
  addMetrics(list, await settle(service.metrics()));
  await settle(service.stop());
}

function addMetrics(list: List, text: string): void {
  for (const [, name, labels = ""] of text.matchAll(/^(\w+)(\{.*\})? /gm)) {
    add(list, "metrics", [name!]);
    add(list, `labels ${name}`, labels.match(/\w+(?==")/g) ?? []);
  }
}

async function addRoutes(
  list: List,
  { line, requests }: { line: string; requests: readonly string[] },
): Promise<void> {
  const { system, clock, network } = machine(list);
  const [command, ...args] = line.split(" ");
  const stop = new AbortController();
  const origin = "http://127.0.0.1:8000";
  let output = "";
  const out = (text: string): void => void (output += text);
  const io = {
    out,
    err: out,
    json: false,
    terminal: false,
    width: Infinity,
    colour: false,
    signal: stop.signal,
    async *input() {},
  };
  const running = main([command!, ...args, `--${command}_address`, new URL(origin).host], io, {
    system,
    code: IN_MEMORY,
  });
  while (output === "") await Promise.all([clock.advance(100), setImmediate()]);
  const isServed = async (request: string): Promise<boolean> => {
    const [method, path] = request.split(/(?=\/)(.*)/);
    const headers = { origin, "content-type": "application/json" };
    const asked = network.fetch(origin + path, {
      method: method!,
      headers,
      body: method === "GET" ? null : "{}",
    });
    const [{ status, body }] = await Promise.all([asked, clock.advance(10_000)]);
    await body?.cancel();
    return status !== 404 && status !== 405;
  };
  for (const request of ["GET/none", "POST/none"]) {
    assert.ok(!await isServed(request), `muon ${command} serves all`);
  }
  for (const request of requests) if (await isServed(request)) add(list, `routes ${command}`, [request]);
  if (args.includes("--enable_stats")) {
    const [text] = await Promise.all([
      network.fetch(`${origin}/metrics`).then((one) => one.text()),
      clock.advance(10_000),
    ]);
    addMetrics(list, text);
  }
  stop.abort();
  await Promise.all([running, clock.advance(60_000)]);
}
