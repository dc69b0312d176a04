/** Addresses with `dns+`, on a virtual network. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallOptions, type Mesh, type MeshOptions, Method, Service, SILENT } from "../../../mod.ts";
import { within } from "../../support/worlds/service_world.ts";
import { failuresOf, once, shop } from "../../support/worlds/shop.ts";
import { VirtualCluster } from "../../support/worlds/virtual_cluster.ts";

@Service("payments")
class Payments {
  readonly #ip: string;

  constructor(ip: string) {
    this.#ip = ip;
  }

  @Method()
  where() {
    return this.#ip;
  }
}

const [A, B, C] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/** Starts a server at each address, and a client whose resolver answers with `dns.ips`. */
async function start(cluster: VirtualCluster, ips: string[], more: MeshOptions = {}) {
  const servers = [];
  for (const ip of ips) {
    const options = { address: `${ip}:8080`, grpc: true, log: SILENT };
    servers.push(await cluster.start((service) => service.handle(new Payments(ip)), options));
  }
  const dns = { ips, failing: false, asked: [] };
  const options = cluster.options();
  options.system.platform.lookUpHost = (name) => {
    dns.asked.push(name);
    return dns.failing ? Promise.reject({ code: "EAI_AGAIN" }) : Promise.resolve(dns.ips);
  };
  const mesh = await cluster.connect({ ...options, selector: "roundrobin", log: SILENT, ...more });
  return { servers, dns, mesh };
}

async function answering(mesh: Mesh, options: CallOptions): Promise<string[]> {
  const ips = new Set<string>();
  for (let n = 0; n < 6; n++) ips.add(await mesh.client<Payments>("payments").where(undefined, options));
  return [...ips].sort();
}

for (const scheme of ["ws", "http", "grpc"]) {
  const address = `dns+${scheme}://payments:8080`;

  test(`${address} uses all addresses, follows the name, and outlasts a failure of DNS`, async () => {
    await using cluster = new VirtualCluster();
    const { dns, mesh } = await start(cluster, [A, B, C]);
    dns.ips = [A, B];
    assert.deepEqual(await answering(mesh, { address }), [A, B]);
    assert.deepEqual(dns.asked, ["payments"]);
    dns.ips = [B, C];
    await cluster.advance(5_000);
    assert.deepEqual(await answering(mesh, { address }), [B, C]);
    dns.failing = true;
    await cluster.advance(60_000);
    assert.deepEqual(await answering(mesh, { address }), [B, C]);
  });

  test(`${address} passes over an address that refuses, and ejects it`, async () => {
    await using cluster = new VirtualCluster();
    const { dns, mesh } = await start(cluster, [A]);
    dns.ips = [A, B];
    for (let n = 0; n < 3; n++) assert.deepEqual(await answering(mesh, { address, retries: 0 }), [A]);
    let nodes;
    await answering(mesh, { address, explain: (decision) => nodes = decision.nodes });
    assert.equal(nodes.find(({ id }) => id === `${B}:8080`).leftOutBy, "ejected");
  });
}

test("the filters of a call apply, but not those of the mesh and its interceptors", async () => {
  await using cluster = new VirtualCluster();
  const filters = [{ name: "none", keep: () => false }];
  const { mesh } = await start(cluster, [A, B], {
    filters,
    callInterceptors: [(next) => (call) => next(Object.assign(call, { filters }))],
  });
  const onlyB = { name: "b", keep: ({ node }) => node.address.startsWith(B) };
  assert.deepEqual(await answering(mesh, { address: "dns+ws://payments:8080", filters: [onlyB] }), [B]);
});

test("two names of one service take their turns separately", async () => {
  await using cluster = new VirtualCluster();
  const { mesh } = await start(cluster, [A, B]);
  const ips = new Set();
  for (let n = 0; n < 4; n++) {
    ips.add(await mesh.call("payments", "Payments.Where", undefined, { address: "dns+ws://one:8080" }));
    await mesh.call("payments", "Payments.Where", undefined, { address: "dns+ws://two:8080" });
  }
  assert.equal(ips.size, 2);
});

test("a name that is not called any more is not looked up any more", async () => {
  await using cluster = new VirtualCluster();
  const { dns, mesh } = await start(cluster, [A]);
  await answering(mesh, { address: "dns+ws://payments:8080" });
  await cluster.advance(601_000);
  dns.asked.length = 0;
  await cluster.advance(10_000);
  assert.deepEqual(dns.asked, []);
  assert.deepEqual(await answering(mesh, { address: "dns+ws://payments:8080" }), [A]);
});

test("an address without dns+ is not looked up, and a platform without a resolver dials the name", async () => {
  await using cluster = new VirtualCluster();
  const { dns, mesh } = await start(cluster, [A, B]);
  assert.deepEqual(await answering(mesh, { address: `ws://${A}:8080` }), [A]);
  assert.deepEqual(dns.asked, []);
  assert.deepEqual(await answering(await cluster.connect(), { address: `dns+http://${B}:8080` }), [B]);
});

test("errors say what is wrong with the name, the address or the authority", async () => {
  await using cluster = new VirtualCluster();
  const { dns, mesh } = await start(cluster, []);
  const call = (options) => within(cluster.clock, answering(mesh, options));
  const address = "dns+grpc://payments:8080";
  await assert.rejects(call({ address }), {
    status: "unavailable",
    detail: /payments:8080 has no IP address/,
  });
  dns.failing = true;
  await assert.rejects(call({ address }), {
    status: "unavailable",
    detail: /no answer for payments: EAI_AGAIN/,
  });
  await assert.rejects(call({ address: "dns:///payments:8080" }), /write dns\+grpc:\/\/host:port/);
  await assert.rejects(call({ address: "dns+grpc://payments" }), /Address must be host:port/);
  await assert.rejects(call({ address: "dns+mucp://payments:80" }), /dns\+ needs the transport grpc/);
  await assert.rejects(call({ address: "mucp://a:80", authority: "b" }), /"authority" needs the transport/);
  await assert.rejects(call({ authority: "b" }), /needs the option "address"/);
  for (const authority of ["", "a/b", "a\r\nb: c", "user@a", "a:99999", 1]) {
    await assert.rejects(call({ address, authority }), /"authority" must be host or host:port/);
  }
});

/** Starts two nodes, and returns the options of calls that find them by a name. */
async function shopByName(sim, service = {}) {
  const sandbox = (system) => {
    system.platform.lookUpHost = () => Promise.resolve(["a", "b"].map((host) => sim.addressOf(host)));
    return system;
  };
  const made = await shop(sim, ["a", "b"], { client: { sandbox }, service });
  return { ...made, byName: { address: "dns+ws://shop:8080" } };
}

test("a host that is gone costs no idempotent call", () =>
  once(async (sim) => {
    const { load, byName } = await shopByName(sim);
    await load(1_000, byName);
    sim.partition("b");
    const calls = await load(10_000, byName);
    assert.deepEqual(failuresOf(calls).filter((failure) => failure.startsWith("read")), []);
    assert.deepEqual(calls.slice(15).filter(({ took }) => took > 20), []);
  }));

test("calls that wait for the options of a silent node go to another, and none is lost", () =>
  once(async (sim) => {
    const { load, mesh, byName } = await shopByName(sim);
    // These open the connections, and ask for no options.
    for (let n = 0; n < 2; n++) await mesh.call("shop", "Debug.Health", undefined, byName);
    sim.partition("b");
    const calls = await load(5_000, byName);
    assert.deepEqual(failuresOf(calls), []);
    assert.deepEqual(calls.slice(15).filter(({ took }) => took > 20), []);
  }));
