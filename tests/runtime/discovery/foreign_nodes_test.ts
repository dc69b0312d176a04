/** Services, callers and tools on a read-only registry, whose records have no methods: a real DNS server. */
// test: programs
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  createService,
  definitionOf,
  Method,
  Service,
  SILENT,
  Subscribe,
  topic,
} from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { writeZone } from "../../../tools/servers/dns.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { runMuon, startMuon } from "../../support/command.ts";
import { recordedLog } from "../../support/registries.ts";

@Service("greeter", { version: "1.0.0" })
class Greeter {
  constructor(readonly who = "") {}

  @Method({
    input: z.object({ n: z.number() }),
    output: z.object({ text: z.string() }),
    http: "GET /hello/:n",
  })
  hello({ n }: { n: number }) {
    return { text: `${this.who}${n + 1}` };
  }
}

const created = topic("created", z.object({}));

@Service("listener")
class Listener {
  @Subscribe(created, { everyNode: true })
  hear() {}
}

/** Lists `greeter` at a free port for each weight. */
async function dnsWith(...weights: number[]) {
  const ports = await freePorts(weights.length);
  const zone = weights.map((weight, n) => `srv-host=_x._tcp.greeter.test,ready.test,${ports[n]},0,${weight}`);
  const server = await startServer("dns", { kind: { prepare: (setup) => writeZone(setup, zone) } });
  const registry = `dns:_x._tcp.{service}.test?server=${server.address}`;
  return Object.assign(server, {
    registry,
    async serve(n: number, options = {}) {
      const service = createService({ registry, address: `127.0.0.1:${ports[n]}`, log: SILENT, ...options });
      await service.handle(new Greeter(`${n}:`)).start();
      return service;
    },
  });
}

describe("on a read-only registry", { skip: without("dns") }, () => {
  test("a service starts, says so once, and is called in each protocol", async () => {
    await using dns = await dnsWith(1);
    const { log, count } = recordedLog();
    await using service = await dns.serve(0, { log, grpc: true });
    for (const protocol of ["muon", "connect", "grpc", "mucp"]) {
      await using mesh = await connect({ registry: `${dns.registry}&protocol=${protocol}`, log: SILENT });
      assert.deepEqual(await mesh.client(definitionOf(Greeter)).hello({ n: 1 }), { text: "0:2" }, protocol);
      assert.deepEqual(await mesh.client<Greeter>("greeter").hello({ n: 2 }), { text: "0:3" }, protocol);
    }
    await service.stop();
    assert.deepEqual([count(/the registry is read-only/), count(/^warn|^error/)], [1, 0]);
  });

  test("the user who runs a node reads its log, although the registry has another id for the node", async () => {
    await using dns = await dnsWith(1);
    await using _ = await dns.serve(0, { log: recordedLog().log });
    assert.match(await runMuon(`logs greeter --registry '${dns.registry}'`), /the registry is read-only/);
  });

  test("calls are shared out by the weights", async () => {
    await using dns = await dnsWith(95, 5);
    await using _heavy = await dns.serve(0);
    await using _light = await dns.serve(1);
    await using mesh = await connect({ registry: dns.registry, log: SILENT });
    const responses = await Promise.all(
      Array.from({ length: 400 }, () => mesh.client(definitionOf(Greeter)).hello({ n: 0 })),
    );
    const light = responses.filter(({ text }) => text === "1:1").length;
    assert.ok(light > 0 && light < 100, `${light} of 400`);
  });

  test("version filters, the http broker and muon register are refused", async () => {
    await using dns = await dnsWith(1);
    const options = { registry: dns.registry, log: SILENT };
    await using mesh = await connect(options);
    await assert.rejects(mesh.client(definitionOf(Greeter), { version: "1" }).hello({ n: 1 }), {
      status: "unimplemented",
      detail: /knows no versions of "greeter"/,
    });
    const broker = /finds no subscriber in the read-only registry dns: set --broker/;
    await assert.rejects(mesh.publish(created, {}), /needs a broker/);
    await assert.rejects(connect({ ...options, broker: "http" }), broker);
    await assert.rejects(createService(options).handle(Listener).start(), /needs a broker/);
    await using listener = createService({ ...options, broker: "memory" }).handle(Listener);
    await listener.start();
    const record = JSON.stringify({ name: "a", nodes: [{ id: "a", address: "127.0.0.1:1" }] });
    assert.match(await runMuon(`register '${record}' --registry ${dns.registry}`), /is read-only[^]*exit 1/);
  });

  test("muon get and muon call ask the nodes for their methods, or say why there are none", async () => {
    await using dns = await dnsWith(1);
    const muon = (line: string) => runMuon(`${line} --registry ${dns.registry}`);
    assert.match(await muon("get greeter"), /its nodes do not respond to Debug.Describe/);
    await using _ = await dns.serve(0);
    assert.match(await muon("get greeter"), /hello\(\{ n: number \}\)/);
    assert.match(await muon("get greeter hello"), /takes +\{ n: number \}/);
    assert.match(await muon("call greeter hello n=41"), /0:42/);
    assert.match(await muon("types greeter"), /hello\(/);
    assert.match(await muon("openapi greeter"), /\/hello\/\{n\}/);
    assert.match(await muon("health greeter"), /127.0.0.1:\d+ +127.0.0.1:\d+ +ok/);
    assert.match(await muon("get nobody"), /No node of service "nobody"/);
    assert.match(await muon("list"), /cannot list services: name them/);
  });

  test("the gateway serves the routes of a service as soon as its node responds", async () => {
    await using dns = await dnsWith(1);
    const [port] = await freePorts();
    const { log, count } = recordedLog();
    await using api = startMuon(
      `api --api_address 127.0.0.1:${port} --registry ${dns.registry}&services=greeter`,
      { code: { log } },
    );
    await api.printed(/muon api on/);
    assert.equal(count(/a service has no routes.*Debug.Describe/), 1);
    await using _ = await dns.serve(0);
    const get = () => fetch(`http://127.0.0.1:${port}/hello/6`).then((response) => response.text(), () => "");
    await until(async () => await get() === '{"text":"0:7"}', { state: () => api.output });
  });
});

test("a node whose protocol nobody names is neither called nor checked, and the error says what to do", async () => {
  await using mesh = await connect({ registry: "memory", log: SILENT });
  const nodes = [{ id: "a", address: "127.0.0.1:1", metadata: { protocol: "unknown" } }];
  await mesh.registry.register({ name: "greeter", version: "", metadata: {}, endpoints: [], nodes }, {
    ttl: 60_000,
  });
  await assert.rejects(
    mesh.client(definitionOf(Greeter)).hello({ n: 1 }),
    /names no protocol: add \?protocol=/,
  );
  const code = { registry: mesh.registry };
  assert.match(await runMuon("list", { code }), /greeter/);
  for (const command of ["health", "doctor"]) {
    assert.doesNotMatch(await runMuon(command, { code }), /greeter/);
  }
});
