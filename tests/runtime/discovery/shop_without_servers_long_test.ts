/** Three services and a gateway serve orders without any server beside them, while processes are killed and replaced. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { cp, mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { KEY } from "../../support/gossip.ts";
import { Network } from "../../support/namespace.ts";
import { blockWith, Project } from "../../support/project.ts";

const GUIDE = "docs/guides/single_file.md";
const SERVICES = ["orders", "payments", "shipping"];
const OPTIONS = { skip: without("namespaces"), timeout: realLimit(600_000) };

async function shopProject() {
  const project = await Project.of("greeter");
  await project.link(["zod"]);
  await cp(join(ROOT, "tests", "fixtures", "shop_without_servers"), project.folder, { recursive: true });
  await project.write("gateway.ts", await blockWith(GUIDE, "runGateway"));
  await project.write(
    "package.json",
    `{ "type": "module", "dependencies": { "@muon/muon": "*", "zod": "*" } }`,
  );
  await mkdir(join(project.folder, "www"));
  await project.write("www/index.html", "the shop");
  return project;
}

/** @param how `command` returns the words that run an entry file. Each service has a process on both of two hosts. */
async function trade(project, { command, variables }) {
  await using stack = new AsyncDisposableStack();
  const network = stack.use(await Network.open());
  const hosts = [await network.join(), await network.join(), await network.join()];
  const env = {
    ...variables(hosts),
    MUON_BROKER: "sqlite",
    MUON_KV: "sqlite:",
    MUON_SERVER_ADDRESS: "0.0.0.0:0",
    MUON_INSECURE: "true",
    XDG_STATE_HOME: join(project.parent, "state"),
  };
  const start = (host, [file, ...args], more = {}) =>
    stack.use(hosts[host].namespace.spawn(file, { args, cwd: project.folder, env: { ...env, ...more } }));
  const serve = async (host, name) => {
    const process = start(host, command("services"), { SERVICE: name });
    await process.ready(/^muon: /m);
    return { host, name, process };
  };
  const nodes = [];
  for (const host of [0, 1]) for (const name of SERVICES) nodes.push(await serve(host, name));
  const gateway = start(2, command("gateway"));
  await gateway.ready(/POST +\/orders/);
  const customers = start(2, [binaryOf("bun"), "customers.ts"]);
  await customers.ready(/^page: the shop$/m);
  const idsOf = (word) =>
    Array.from(customers.stdout.matchAll(new RegExp(`^${word} (\\S+)`, "gm")), ([, id]) => id);
  const moreOrders = () => {
    const before = idsOf("placed").length;
    return until(() => idsOf("placed").length > before + 100, { state: () => customers.stdout.slice(-500) });
  };

  await moreOrders();
  for (const [at, old] of nodes.entries()) {
    nodes[at] = await serve(old.host, old.name);
    assert.equal(await old.process.stop("SIGTERM"), 0, old.process.stderr);
    await moreOrders();
  }
  assert.deepEqual(customers.stdout.match(/^failed .*/gm), null, "a rolling deployment fails no request");
  for (const [at, old] of nodes.entries()) {
    await old.process.stop("SIGKILL");
    nodes[at] = await serve(old.host, old.name);
    await moreOrders();
  }
  assert.equal(await customers.stop("SIGTERM"), 0, customers.stderr);

  // A new process on another host must still find the ring.
  const books = async () => {
    const audit = start(2, command("services"), { SERVICE: "audit" });
    assert.equal(await audit.exited, 0, audit.stderr);
    return JSON.parse(audit.stdout);
  };
  const { charges, orders } = await until(async () => {
    const all = await books();
    return all.orders.every((id) => all.shipments.includes(id)) && all;
  }, { limit: 120_000 });
  assert.deepEqual(Object.entries(charges).filter(([, count]) => count !== 1), []);
  assert.deepEqual(idsOf("placed").filter((id) => !orders.includes(id)), []);
  assert.deepEqual(orders.filter((id) => charges[id] !== 1), []);
  assert.equal(await gateway.stop("SIGTERM"), 0, gateway.stderr);
}

test("as Bun binaries on gossip, every order is charged once and shipped", OPTIONS, async () => {
  await using project = await shopProject();
  const [build] = (await blockWith(GUIDE, "--outfile gateway")).split("\n");
  await project.sh(`${build} && ${build.replaceAll("gateway", "services")}`);
  for (const name of ["www", "node_modules"]) await rm(join(project.folder, name), { recursive: true });
  await trade(project, {
    command: (name) => [join(project.folder, name)],
    variables: ([seed]) => ({ MUON_REGISTRY: `gossip://${seed.address}`, MUON_GOSSIP_KEY: KEY }),
  });
});

test("with deno run -A on Deno KV, every order is charged once and shipped", OPTIONS, async () => {
  await using project = await shopProject();
  await trade(project, {
    command: (name) => [binaryOf("deno"), "run", "-A", "--unstable-kv", `${name}.ts`],
    variables: () => ({ MUON_REGISTRY: "denokv:./registry.db" }),
  });
});
