/**
 * Changes: the time from the beginning of a registration until a watch has the new node.
 *
 *   change.ts limit|muon
 */
import { readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { BUILT_IN } from "../../preset.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import { fetchOf } from "../../runtime/base/http/fetch.ts";
import { measure, percentiles, settings } from "../load.ts";
import { system as systemOfRuntime } from "../system.ts";
import { NAME, recordOf, VERSION } from "./records.ts";

/** Nodes that stay. */
const OTHERS = 10;
/** Time between two changes, in ms. */
const PAUSE = 30;

const { calls, address: url } = settings();
const [engine, address] = url.split("://") as [keyof typeof BARE, string];
const system = await systemOfRuntime();

/** Each calls back with the number of nodes, at the beginning and after each change. */
type Watch = (seen: (nodes: number) => void) => Promise<void>;

const BARE = {
  async consul(seen) {
    const fetch = fetchOf(system.platform);
    for (let index = "0";;) {
      const response = await fetch(`http://${address}/v1/health/service/${NAME}?index=${index}`);
      index = response.headers.get("x-consul-index")!;
      seen((await response.json()).length);
    }
  },
  async kubernetes(seen) {
    const { host, searchParams } = new URL(url);
    const file = (option: string) => readFileSync(searchParams.get(option)!, "utf8");
    const response = await fetchOf(system.platform, { ca: file("ca_file") })(
      `https://${host}/api/v1/namespaces/default/pods?watch=true`,
      { headers: { authorization: `Bearer ${file("token_file")}` } },
    );
    const decoder = new TextDecoder();
    let rest = "";
    for await (const part of response.body!) {
      const lines = (rest + decoder.decode(part, { stream: true })).split("\n");
      rest = lines.pop()!;
      for (const line of lines) {
        seen(
          JSON.parse(JSON.parse(line).object.metadata.annotations[`micro.mu/service-${NAME}`]).nodes.length,
        );
      }
    }
  },
  async zookeeper(seen) {
    const client = (await import("node-zookeeper-client")).default.createClient(address);
    const path = `/micro-registry/${NAME}`;
    let known: readonly string[] = [];
    const read = () =>
      client.getChildren(path, read, async (_, names) => {
        const added = names.filter((name) => !known.includes(name));
        known = names;
        await Promise.all(added.map((name) =>
          new Promise((resolve) =>
            client.getData(`${path}/${name}`, (_, data) => resolve(JSON.parse(`${data}`)))
          )
        ));
        seen(names.length);
      });
    client.connect();
    read();
  },
} satisfies Record<string, Watch>;

const withMuon: Watch = async (seen) => {
  for await (const { type } of (await open()).watch({ service: NAME })) {
    seen(OTHERS + Number(type === "create"));
  }
};

const FACTORIES = {
  consul: "createConsulRegistry",
  kubernetes: "createKubernetesRegistry",
  zookeeper: "createZooKeeperRegistry",
};

async function open(): Promise<Registry> {
  // The table also finds the module in an earlier commit, where it has another path.
  const create = Reflect.get(await BUILT_IN.plugins.registry[engine]!(), FACTORIES[engine]);
  return await create(engine === "zookeeper" ? { address, clock: system.clock } : { address, system });
}

// A watch of ZooKeeper does not keep the process alive.
setInterval(() => {}, 60_000);

const writer = await open();
const lasting = { ttl: 3_600_000 };
await writer.register(recordOf(VERSION, OTHERS), lasting);

let wanted = { nodes: OTHERS, ...Promise.withResolvers<number>() };
void (process.argv[2] === "muon" ? withMuon : BARE[engine])((nodes) => {
  if (nodes === wanted.nodes) wanted.resolve(performance.now());
});
await wanted.promise;

/** Makes a change, and returns how long it took to arrive, in ms. */
async function time(nodes: number, change: () => Promise<void>): Promise<number> {
  await sleep(PAUSE);
  wanted = { nodes, ...Promise.withResolvers<number>() };
  const began = performance.now();
  await change();
  return await wanted.promise - began;
}

let added = 0;

async function run(times: number): Promise<Float64Array> {
  const latencies = new Float64Array(times);
  const record = recordOf(VERSION, 1);
  for (let n = 0; n < times; n++) {
    const one = { ...record, nodes: [{ ...record.nodes[0]!, id: `new-${added++}` }] };
    latencies[n] = await time(OTHERS + 1, () => writer.register(one, lasting));
    await time(OTHERS, () => writer.deregister(one));
  }
  return latencies;
}

await run(Math.ceil(calls / 4));
await measure(async () => ({ calls, ...percentiles(await run(calls)) }));
