/**
 * muon and Go Micro v5.12.0, the real one, find and call each other and exchange events over one NATS server. Go Micro
 * uses its registry and its broker `nats`.
 */
// test: installs
// test: very heavy
// test: slow, on deno
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Mesh,
  Method,
  Service,
  type Service as MuonService,
  SILENT,
  Subscribe,
} from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import { buildGo, GoPeer } from "./go.ts";

const Name = z.object({ name: z.string() });

interface Answer {
  readonly output?: unknown;
  readonly error?: { readonly detail: string };
}

/** What muon's subscribers have received. */
const heard: string[] = [];

@Service("muon.greeter", { handler: "Greeter" })
class Greeter {
  @Method({ input: Name, output: z.object({ msg: z.string() }) })
  hello({ name }: { name: string }) {
    return { msg: `Hello ${name}, says muon` };
  }

  @Subscribe("user.created", { input: Name, queue: "greeter", durable: false })
  created({ name }: { name: string }, ctx: Context) {
    heard.push(`${ctx.metadata.get("x-note")} ${name}`);
  }
}

interface GoGreeter {
  hello(input: { name: string }): { msg: string };
}

describe("Go Micro v5.12.0 on NATS", { skip: without("go", "nats") }, () => {
  let server: Server;
  let go: GoPeer;
  const services: MuonService[] = [];
  let mesh: Mesh;

  before(async () => {
    const binary = buildGo("tests/interop/go");
    server = await startServer("nats");
    go = new GoPeer(binary, [server.url]);
    const { error } = await go.do<Answer>({ do: "serve" });
    assert.equal(error, undefined);
    const at = { registry: `nats://${server.address}`, log: SILENT };
    // One that keeps events, and one that does not.
    services.push(createService({ ...at, broker: `jetstream://${server.address}` }).handle(new Greeter()));
    services.push(
      createService({ ...at, broker: `nats://${server.address}`, name: "auditor" })
        .subscribe("user.*", (event, ctx) => void heard.push(`${ctx.endpoint} ${JSON.stringify(event)}`), {
          everyNode: true,
        }),
    );
    for (const service of services) await service.start();
    mesh = await connect({ ...at, broker: `jetstream://${server.address}` });
  }, { timeout: 300_000 });

  after(async () => {
    await mesh?.[Symbol.asyncDispose]();
    for (const service of services) await service.stop();
    await go?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  test("finds muon's services, and calls them", async () => {
    const { output } = await go.do<Answer>({ do: "list" });
    assert.deepEqual(output, ["auditor", "go.greeter", "muon.greeter"]);
    const call = { do: "call", service: "muon.greeter", endpoint: "Greeter.Hello", input: { name: "Go" } };
    assert.deepEqual((await go.do<Answer>(call)).output, { msg: "Hello Go, says muon" });
  });

  test("is found and called by muon", async () => {
    assert.equal((await mesh.client<GoGreeter>("go.greeter").hello({ name: "muon" })).msg, "Hello muon");
  });

  test("publishes events that muon's brokers nats and jetstream receive", async () => {
    const event = {
      do: "publish",
      topic: "user.created",
      input: { name: "Jörg" },
      metadata: { "X-Note": "from Go" },
    };
    assert.equal((await go.do<Answer>(event)).error, undefined);
    await until(() => heard.length === 2);
    assert.deepEqual(heard.splice(0).sort(), ["from Go Jörg", 'user.created {"name":"Jörg"}']);
  });

  test("receives events that muon's broker jetstream has stored", async () => {
    assert.equal((await go.do<Answer>({ do: "subscribe", topic: "user.created" })).error, undefined);
    await mesh.publish("user.created", { name: "Ada" }, { metadata: { "x-note": "from muon" } });
    const { topic, header, body } = await go.event<
      { topic: string; header: Record<string, string>; body: unknown }
    >();
    assert.deepEqual([topic, header["Content-Type"], header["x-note"]], [
      "user.created",
      "application/json",
      "from muon",
    ]);
    assert.deepEqual(body, { name: "Ada" });
    await until(() => heard.length === 2);
  });
});
