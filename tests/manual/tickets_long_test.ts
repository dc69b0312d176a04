/** `examples/tickets` as binaries, on each registry, and each broker that keeps events. Only variables choose them. */
// test: once
// test: posix
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { PACKAGE_NAMES } from "../../runtime/base/system/packages.ts";
import { without } from "../../tools/programs.ts";
import { writeZone } from "../../tools/servers/dns.ts";
import { askKubernetes } from "../../tools/servers/kubernetes.ts";
import { emulatorVariables } from "../../tools/servers/pubsub.ts";
import { freePorts, startServer } from "../../tools/servers/server.ts";
import { blockWith, Project } from "../support/project.ts";
import { bookTicket, SERVICES, TICKETS } from "../support/tickets.ts";

const timeout = 300_000;
const project = await Project.of("tickets");
after(() => project[Symbol.asyncDispose]());
before(async () => {
  await project.installKafka();
  await project.link(["zod", ...PACKAGE_NAMES]);
  await project.sh((await blockWith(TICKETS, "npm install")).replace(/^npm install.*/, ""));
  await rename(join(project.folder, "bin"), join(project.parent, "bin"));
  await rm(project.folder, { recursive: true });
}, { timeout });

/** By name: the server, and a function that prepares it and returns the variables, or a function that gives each program's. */
const ENGINES = {
  "registry consul": ["consul", ({ address }) => ({ MICRO_REGISTRY: `consul://${address}` })],
  "registry dns": ["dns", inDns],
  "registry etcd": ["etcd", ({ address }) => ({ MICRO_REGISTRY: `etcd://${address}` })],
  "registry kubernetes": ["kubernetes", inPods],
  "registry zookeeper": ["zookeeper", ({ url }) => ({ MICRO_REGISTRY: url })],
  "broker googlepubsub": [
    "pubsub",
    ({ url, address }) => ({ MICRO_BROKER: url, ...emulatorVariables(address) }),
  ],
  "broker kafka": ["kafka", ({ url }) => ({ MICRO_BROKER: url })],
  "broker postgres": ["postgres", ({ url }) => ({ MICRO_BROKER: url })],
  "broker redis": ["redis", ({ url }) => ({ MICRO_BROKER: url })],
  "broker and transport rabbitmq": ["rabbitmq", ({ url }) => ({ MICRO_BROKER: url, MICRO_TRANSPORT: url })],
  "NATS over WebSocket": ["nats-websocket", ({ url }) => ({
    ...{ MICRO_REGISTRY: "nats", MICRO_BROKER: "jetstream", MICRO_TRANSPORT: "nats" },
    ...{ MICRO_REGISTRY_ADDRESS: url, MICRO_BROKER_ADDRESS: url, MICRO_TRANSPORT_ADDRESS: url },
    ...{ MICRO_KV: `nats:${url}`, MICRO_DB: "sqlite:" },
  })],
};

async function inDns(server) {
  const ports = await freePorts(SERVICES.length);
  writeZone(
    server.setup,
    SERVICES.map((name, at) => `srv-host=_muon._tcp.${name}.shop.test,greeter.test,${ports[at]}`),
  );
  await server.restart();
  return (program) => ({
    MICRO_REGISTRY: `${server.url.replace("{service}", "{service}.{namespace}")}&services=${SERVICES}`,
    ...program !== "muon" && { MICRO_SERVER_ADDRESS: `127.0.0.1:${ports[SERVICES.indexOf(program)]}` },
  });
}

async function inPods({ setup, url }) {
  const pods = "/api/v1/namespaces/default/pods";
  for (const name of SERVICES) {
    await askKubernetes(setup, `POST ${pods}`, {
      metadata: { name },
      spec: { containers: [{ name, image: name }] },
    });
    await askKubernetes(setup, `PATCH ${pods}/${name}/status`, {
      status: { conditions: [{ type: "Ready", status: "True" }] },
    });
  }
  return (program) => ({ MICRO_REGISTRY: url, POD_NAME: program });
}

for (const [name, [kind, prepare]] of Object.entries(ENGINES)) {
  test(`books a ticket on ${name}`, { skip: without(kind, "etcd"), timeout }, async () => {
    await using server = await startServer(kind);
    const variables = await prepare(server);
    await bookTicket(project, (program) => ({
      MUON_NAMESPACE: "shop",
      MICRO_BROKER: "sqlite",
      XDG_STATE_HOME: join(project.parent, kind),
      ...typeof variables === "function" ? variables(program) : variables,
    }));
  });
}
