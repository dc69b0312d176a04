/**
 * A deployment as a client sees it: each node of a service is replaced by a new one, while the client makes calls.
 */
import { createSelector } from "../../runtime/selector/registry_selector.ts";
import type { Registry, RegistryEvent } from "../../runtime/registry/registry.ts";
import { PushIterator } from "../../runtime/base/util/push_iterator.ts";
import { cpu, measure, settings } from "../load.ts";
import { NAME, OTHER, recordOf, VERSION } from "../lookup/records.ts";
import { system as systemOfRuntime } from "../system.ts";

/** Changes that arrive between two calls. */
const BATCH = 10;

const { calls: nodes } = settings();
const system = await systemOfRuntime();

async function replaceAll(): Promise<number> {
  const events = new PushIterator<RegistryEvent>();
  const registry = {
    name: "bench",
    watch: () => events,
    listServices: () => Promise.resolve([]),
  } as unknown as Registry;
  const selector = createSelector({ registry, system });
  const [before, after] = [recordOf(VERSION, nodes), recordOf(OTHER, nodes)];
  const ready = selector.ready(NAME);
  events.push({ type: "sync", services: [before] });
  await ready;
  const start = cpu();
  for (let i = 0; i < nodes; i++) {
    events.push({ type: "create", service: { ...after, nodes: [after.nodes[i]!] } });
    events.push({ type: "delete", service: { ...before, nodes: [before.nodes[i]!] } });
    if (i % (BATCH / 2) !== 0) continue;
    await new Promise((resolve) => setTimeout(resolve, 0));
    selector.pick({ service: NAME, endpoint: "Greeter.Hello", filters: [], tried: [] }).done({ duration: 1 });
  }
  await new Promise((resolve) => setTimeout(resolve, 0));
  const used = cpu() - start;
  const known = selector.candidates(NAME);
  if (known.length !== nodes || known.some(({ service }) => service.version !== OTHER)) {
    throw new Error(`${known.length} nodes are known, and not the ${nodes} new ones`);
  }
  await selector[Symbol.asyncDispose]();
  return used;
}

await replaceAll();
await measure(async () => ({ replaced: await replaceAll() }));
