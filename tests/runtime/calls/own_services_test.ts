/** A process finds its own services if the registry knows no node of them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { within } from "../../support/worlds/service_world.ts";
import { VirtualCluster } from "../../support/worlds/virtual_cluster.ts";

@Service("quotes", { version: "1.0.0" })
class Quotes {
  readonly #name: string;

  constructor(name = "own") {
    this.#name = name;
  }

  @Method()
  who() {
    return this.#name;
  }
}

/** A process with the `dns` registry. `dns.answer` responds to each question. */
function processOf(cluster: VirtualCluster) {
  const dns = { asked: 0, answer: () => Promise.resolve([]) };
  const options = { ...cluster.options(), registry: "dns:{service}:8080", log: SILENT };
  options.system.platform.dns = () =>
    Promise.resolve({ addresses: () => (dns.asked++, dns.answer()), cancel() {} });
  const serve = (more = {}) =>
    cluster.start((service) => service.handle(new Quotes()), { ...options, ...more });
  const who = (caller, more) => within(cluster.clock, caller.client("quotes", more).who());
  return { dns, options, serve, who };
}

const UNKNOWN = { status: "unavailable", detail: /No node of service "quotes" is known/ };

test("calls stay in the process without a lookup each, until the registry knows a node", async () => {
  await using cluster = new VirtualCluster();
  const { dns, serve, who } = processOf(cluster);
  const service = await serve();
  assert.equal(await who(service), "own");
  dns.asked = 0;
  for (let n = 0; n < 10; n++) assert.equal(await who(service), "own");
  assert.equal(dns.asked, 0);
  const decisions = [];
  await who(service, { explain: ({ known, strategy }) => decisions.push([known, strategy]) });
  assert.deepEqual(decisions, [[0, "this process"]]);

  await cluster.start((other) => other.handle(new Quotes("listed")), {
    address: "127.0.0.2:8080",
    log: SILENT,
  });
  dns.answer = () => Promise.resolve(["127.0.0.2"]);
  await cluster.advance(5_000);
  assert.deepEqual([await who(service), await who(service)], ["own", "listed"]);
  dns.answer = () => Promise.resolve([]);
  await cluster.advance(5_000);
  assert.equal(await who(service), "own");
});

test("a DNS server that fails or is silent delays only the first call, by a second at most", async () => {
  for (const answer of [() => Promise.reject(new Error("ESERVFAIL")), () => new Promise(() => {})]) {
    await using cluster = new VirtualCluster();
    const { dns, serve } = processOf(cluster);
    dns.answer = answer;
    const quotes = (await serve()).client("quotes");
    await cluster.advance(0);
    assert.equal(await within(cluster.clock, quotes.who(), 1_500), "own");
    await cluster.advance(60_000);
    assert.equal(await quotes.who(), "own");
  }
});

test("filters and versions apply", async () => {
  await using cluster = new VirtualCluster();
  const { options, serve, who } = processOf(cluster);
  const service = await serve();
  assert.equal(await who(service, { version: "1.0.0" }), "own");
  await assert.rejects(who(service, { version: "2.0.0" }), UNKNOWN);
  const filters = [{ name: "none", keep: () => false }];
  await assert.rejects(who(await cluster.connect({ ...options, filters })), UNKNOWN);
});

test("another mesh of the process finds it between its start and its stop", async () => {
  await using cluster = new VirtualCluster();
  const { options, who } = processOf(cluster);
  const mesh = await cluster.connect(options);
  const [checking, checked] = [Promise.withResolvers(), Promise.withResolvers()];
  const checks = { slow: () => (checking.resolve(), checked.promise) };
  const service = createService({ ...options, checks }).handle(new Quotes());
  const starting = service.start();
  await checking.promise;
  await assert.rejects(who(mesh), UNKNOWN);
  checked.resolve();
  await starting;
  assert.equal(await who(mesh), "own");
  await cluster.stop(service);
  await assert.rejects(who(mesh), UNKNOWN);
});

test("other processes, namespaces and registries do not find it", async () => {
  await using cluster = new VirtualCluster();
  const { options, serve, who } = processOf(cluster);
  const registry = "dns:{service}.{namespace}:8080";
  await serve({ registry, namespace: "a" });
  assert.equal(await who(await cluster.connect({ ...options, registry, namespace: "a" })), "own");
  for (
    const other of [
      { ...processOf(cluster).options, registry, namespace: "a" },
      { ...options, registry, namespace: "b" },
      { ...options, registry: "dns:{service}.{namespace}.example:8080", namespace: "a" },
    ]
  ) await assert.rejects(who(await cluster.connect(other)), UNKNOWN);
});

test("a node that was removed from a writable registry gets only its own calls", async () => {
  await using cluster = new VirtualCluster();
  const options = { ...cluster.options(), log: SILENT };
  const service = await cluster.start((one) => one.handle(new Quotes()), options);
  await options.registry.deregister((await options.registry.getService("quotes"))[0]);
  assert.equal(await within(cluster.clock, service.client("quotes").who()), "own");
  await assert.rejects((await cluster.connect(options)).client("quotes").who(), UNKNOWN);
});
