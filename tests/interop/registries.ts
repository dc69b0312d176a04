/** muon and Go Micro v5.12.0, the real one, find and call each other through a registry. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { buildGo, GoPeer } from "./go.ts";

@Service("muon.greeter", { handler: "Greeter" })
class Greeter {
  @Method({ input: z.object({ name: z.string() }), output: z.object({ msg: z.string() }) })
  hello({ name }: { name: string }) {
    return { msg: `Hello ${name}` };
  }
}

/** Go's greeter, as muon's callers may declare it. */
interface GoGreeter {
  hello(input: { name: string }): Promise<{ msg: string }>;
}

interface Answer {
  readonly output?: { readonly msg: string };
  readonly error?: string;
}

/** Runs the test on a server of that name. */
export function testWithGoMicro(registry: "etcd" | "consul"): void {
  test(
    `muon and Go Micro find and call each other through ${registry}`,
    { skip: without("go", registry) },
    async () => {
      await using server = await startServer(registry);
      const { address } = server;
      const options = { registry: `${registry}://${address}`, broker: "memory", log: SILENT } as const;
      await using peer = new GoPeer(buildGo("tests/interop/registry_go"));
      assert.equal((await peer.do<Answer>({ do: "serve", registry, address })).error, undefined);

      await using service = createService(options).handle(Greeter);
      await service.start();
      const call = { do: "call", service: "muon.greeter", endpoint: "Greeter.Hello", input: { name: "Go" } };
      assert.deepEqual((await peer.do<Answer>(call)).output, { msg: "Hello Go" });

      await using mesh = await connect(options);
      const greeter = mesh.client<GoGreeter>("go.greeter");
      assert.deepEqual(await greeter.hello({ name: "muon" }), { msg: "Hello muon" });
      const { version, endpoints } = (await mesh.registry.getService("go.greeter"))[0]!;
      assert.deepEqual([version, endpoints.map(({ name }) => name)], ["1.0.0", ["Greeter.Hello"]]);

      await service.stop();
      assert.notEqual((await peer.do<Answer>(call)).error, undefined);
      await peer.do({ do: "stop" });
      assert.deepEqual(await mesh.registry.getService("go.greeter"), []);
    },
  );
}
