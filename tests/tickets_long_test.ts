/** `examples/tickets` as binaries, on each registry and broker. Only variables choose them. */
// test: once
import { cp, mkdir, rename, rm, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { PACKAGE_NAMES } from "../runtime/system/packages.ts";
import { without } from "../tools/programs.ts";
import { ROOT } from "../tools/runtimes.ts";
import { startServer } from "../tools/servers/server.ts";
import { builtPackage } from "./support/package.ts";
import { blockWith, Project } from "./support/project.ts";
import { bookTicket, TICKETS } from "./support/tickets.ts";

const timeout = 300_000;
const project = await Project.of("tickets");
after(() => project[Symbol.asyncDispose]());
before(async () => {
  const modules = join(project.folder, "node_modules");
  await cp((await builtPackage()).home, join(modules, "@muon", "muon"), { recursive: true });
  for (const name of ["hono", "ws", "zod", ...PACKAGE_NAMES]) {
    await mkdir(dirname(join(modules, name)), { recursive: true });
    await symlink(join(ROOT, "node_modules", name), join(modules, name), "junction");
  }
  await project.sh((await blockWith(TICKETS, "npm install")).replace(/^npm install.*/, ""));
  await rename(join(project.folder, "bin"), join(project.parent, "bin"));
  await rm(project.folder, { recursive: true });
}, { timeout });

/** By name: the server, and the variables for it. */
const ENGINES = {
  "registry etcd": ["etcd", ({ address }) => ({ MICRO_REGISTRY: `etcd://${address}` })],
  "broker redis": ["redis", ({ url }) => ({ MICRO_BROKER: url })],
  "broker postgres": ["postgres", ({ url }) => ({ MICRO_BROKER: url })],
  "broker and transport rabbitmq": ["rabbitmq", ({ url }) => ({
    MICRO_BROKER: url,
    MICRO_TRANSPORT: url,
  })],
  "NATS over WebSocket": ["nats-websocket", ({ url }) => ({
    ...{
      MICRO_REGISTRY: "nats",
      MICRO_BROKER: "jetstream",
      MICRO_TRANSPORT: "nats",
      MICRO_KV: `nats:${url}`,
    },
    ...{ MICRO_REGISTRY_ADDRESS: url, MICRO_BROKER_ADDRESS: url, MICRO_TRANSPORT_ADDRESS: url },
    MICRO_DB: "sqlite:",
  })],
};

for (const [at, [name, [kind, variables]]] of Object.entries(ENGINES).entries()) {
  test(`books a ticket on ${name}`, { skip: without(kind), timeout }, async () => {
    await using server = await startServer(kind);
    await bookTicket(project, (program) => ({ MUON_NAMESPACE: `run-${at}`, ...variables(server, program) }));
  });
}
