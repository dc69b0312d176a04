/**
 * Unary calls to a service with many nodes. One process has them all: it listens on every loopback address.
 *
 *   calls.ts server
 *   calls.ts load <nodes>
 */
import process from "node:process";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory/memory.ts";
import { load, serve, settings } from "../load.ts";
import { system as systemOfRuntime } from "../system.ts";

const [role, count] = process.argv.slice(2);
const registry = createMemoryRegistry({ system: await systemOfRuntime() });

@Service("bench.greeter", { version: "1.0.0" })
class Greeter {
  @Method({
    input: z.object({ name: z.string() }),
    output: z.object({ greeting: z.string() }),
    idempotent: true,
  })
  hello({ name }: { name: string }) {
    return { greeting: `Hello ${name}` };
  }
}

if (role === "server") {
  const address = "0.0.0.0:0";
  const service = createService({ registry, broker: "memory", address, insecure: true, log: SILENT }).handle(
    Greeter,
  );
  await service.start();
  const [record] = await registry.getService("bench.greeter");
  serve(JSON.stringify(record));
} else {
  const record = JSON.parse(settings().address);
  const [node] = record.nodes;
  const port = node.address.slice(node.address.lastIndexOf(":"));
  const nodes = Array.from({ length: Number(count) }, (_, i) => ({
    ...node,
    id: `node-${i}`,
    address: `127.0.${Math.floor(i / 250)}.${1 + i % 250}${port}`,
  }));
  await registry.register({ ...record, nodes }, { ttl: 3_600_000 });
  const mesh = await connect({ registry, broker: "memory", log: SILENT });
  const greeter = mesh.client<Greeter>("bench.greeter");
  await load(async (n) => {
    const { greeting } = await greeter.hello({ name: `user${n & 1023}` });
    if (greeting !== `Hello user${n & 1023}`) throw new Error(`wrong response: ${greeting}`);
  });
}
