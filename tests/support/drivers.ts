/**
 * Starts each driver that needs another package as users start it: from the packed package, in each way of running a
 * program, with the newest version of that package and with each floor of its peer range.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cp, mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import semver from "semver";
import manifest from "../../package.json" with { type: "json" };
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { emulatorVariables } from "../../tools/servers/pubsub.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { builtPackage } from "./package.ts";
import { blockWith, Project } from "./project.ts";

/** One use of optional packages. */
export interface Driver {
  readonly name: string;
  readonly packages: readonly string[];
  /** A task of `tests/fixtures/write_and_read.ts`. */
  readonly task: string;
  readonly server?: ServerName;
  /** Returns the variables that choose the driver. */
  readonly env?: (server: Server) => Record<string, string>;
}

/** Versions by the name of their package. */
export type Versions = Readonly<Record<string, string>>;

/** How long a test may take, in ms. The first test of a project installs and builds it. */
const TIMEOUT = 600_000;

const NATS = ["@nats-io/transport-node", "@nats-io/nats-core"];

/** A store, which writes a row. */
function store(server: ServerName, packages: readonly string[]): Driver {
  return {
    name: `the store on ${server}`,
    packages,
    task: "row",
    server,
    env: ({ url }) => ({ MUON_KV: url }),
  };
}

/** A broker, a registry or a transport, or several of them, which carry a call and an event. */
function carrier(server: ServerName, packages: readonly string[], kinds = ["broker"]): Driver {
  const env = ({ url }: Server) =>
    Object.fromEntries(kinds.map((kind) => [`MUON_${kind.toUpperCase()}`, url]));
  return { name: `the ${kinds.join(", ")} on ${server}`, packages, task: "event", server, env };
}

/** The drivers that need no server, or one that starts fast. */
export const FAST_DRIVERS: readonly Driver[] = [
  store("redis", ["ioredis"]),
  carrier("redis", ["ioredis"]),
  store("postgres", ["postgres"]),
  carrier("postgres", ["postgres"]),
  store("mariadb", ["mysql2"]),
  store("nats", [...NATS, "@nats-io/kv"]),
  carrier("nats", NATS, ["broker", "registry", "transport"]),
  {
    ...carrier("nats", [...NATS, "@nats-io/jetstream"]),
    name: "the broker jetstream",
    env: ({ url }) => ({ MUON_BROKER: `jetstream:${url}` }),
  },
  {
    ...carrier("nats-websocket", ["@nats-io/nats-core"]),
    env: ({ url }) => ({ MUON_BROKER: `nats:${url}` }),
  },
  {
    name: "the store deno",
    packages: ["@deno/kv", "zod"],
    task: "row",
    env: () => ({ MUON_KV: "deno:./kv.db" }),
  },
  {
    name: "the registry denokv",
    packages: ["@deno/kv"],
    task: "event",
    env: () => ({ MUON_REGISTRY: "denokv" }),
  },
  { name: "the codec bson", packages: ["bson"], task: "bson" },
  { name: "the codec msgpack", packages: ["@msgpack/msgpack"], task: "msgpack" },
  { name: "protobuf", packages: ["@bufbuild/protobuf"], task: "protobuf" },
  {
    name: "YAML",
    packages: ["yaml"],
    task: "config",
    env: () => ({ MUON_CONFIG_FILE: "../app/person.yaml" }),
  },
  {
    name: "TOML",
    packages: ["smol-toml"],
    task: "config",
    env: () => ({ MUON_CONFIG_FILE: "../app/person.toml" }),
  },
  { name: "a token", packages: ["jose"], task: "token" },
  { name: "a cron expression", packages: ["croner"], task: "cron" },
  { name: "a route", packages: ["hono"], task: "route" },
  { name: "a span", packages: ["@opentelemetry/api"], task: "span" },
];

/** The drivers whose servers are slow to start or to install. */
export const SLOW_DRIVERS: readonly Driver[] = [
  carrier("kafka", ["@platformatic/kafka"]),
  carrier("nsq", ["nsqjs"]),
  {
    ...carrier("pubsub", ["@google-cloud/pubsub"]),
    env: ({ url, address }) => ({ MUON_BROKER: url, ...emulatorVariables(address) }),
  },
  carrier("rabbitmq", ["amqplib"], ["broker", "transport"]),
  carrier("zookeeper", ["node-zookeeper-client"], ["registry"]),
  { ...store("cassandra", ["cassandra-driver"]), env: ({ url }) => ({ MUON_DB: url }) },
];

const peers = Object.entries(manifest.peerDependencies);

/** The lowest version of each major version that a package's peer range allows, the oldest first. */
export const FLOORS: Readonly<Record<string, readonly string[]>> = Object.fromEntries(
  peers.map(([name, range]) => [name, range.split("||").map((part) => semver.minVersion(part)!.version)]),
);

/** The versions that differ from the checkout's in each project. The first project has none. */
export const VERSION_SETS: readonly Versions[] = [
  {},
  ...Array.from(
    { length: Math.max(...Object.values(FLOORS).map(({ length }) => length)) },
    (_, at) =>
      Object.fromEntries(
        Object.entries(FLOORS).flatMap(([name, floors]) => at in floors ? [[name, floors[at]!]] : []),
      ),
  ),
];

/** The commands that start the program from a folder beside the project. The binary finds no `node_modules` there. */
const WAYS = {
  "Deno": "deno run -A --unstable-kv ../app/main.ts",
  "Bun": "bun ../app/main.ts",
  "a Bun binary": "../greeter",
  "Node with tsx":
    "env TSX_TSCONFIG_PATH=../app/tsconfig.json node --import ../app/node_modules/tsx/dist/loader.mjs ../app/main.ts",
  "Node, compiled": "node ../app/out/main.js",
};

/** The variables for all that a driver does not choose. muon's own log is silent unless something fails. */
export const DEFAULT_VARIABLES = {
  MUON_REGISTRY: "memory",
  MUON_BROKER: "memory",
  MUON_KV: "memory",
  MUON_SERVER_ADDRESS: "127.0.0.1:0",
  MUON_LOG_LEVEL: "error",
};

/** Returns a project with the program, the packed package and all its peers, which have the checkout's versions or these. */
export async function projectWithPeers(versions: Versions = {}): Promise<Project> {
  const project = await Project.of("greeter");
  const wanted: Versions = { ...manifest.devDependencies, ...versions };
  const packages = ["tsx", ...peers.map(([name]) => name)].map((name) => `${name}@${wanted[name]}`);
  await project.sh(
    `npm install --ignore-scripts --save-exact ${(await builtPackage()).tarball} ${packages.join(" ")}`,
  );
  await project.write("tsconfig.json", await blockWith("docs/guides/single_file.md", "wasm-utils"));
  await project.write("person.yaml", "person:\n  name: Ann\n");
  await project.write("person.toml", '[person]\nname = "Ann"\n');
  await cp(join(ROOT, "tests/fixtures/write_and_read.ts"), join(project.folder, "main.ts"));
  await cp(join(ROOT, "tests/fixtures/proto"), join(project.folder, "proto"), { recursive: true });
  return project;
}

/** Builds the binary as the guide says, and compiles the program for Node. */
async function build(project: Project): Promise<Project> {
  const [compile] = (await blockWith("docs/guides/single_file.md", "main.ts --outfile greeter")).split("\n");
  await project.sh(`${compile} && mv greeter ..
    "${
    join(ROOT, "node_modules/.bin/tsc")
  }" main.ts --ignoreConfig --noCheck --target es2025 --module nodenext \\
      --rewriteRelativeImportExtensions --outDir out`);
  return project;
}

/** Runs a driver in each way. Each must print the name, and nothing else. */
async function assertRuns(
  { task, env }: Driver,
  { project, server }: { readonly project: Project; readonly server: Server },
): Promise<void> {
  const results: Record<string, unknown> = {};
  const expected: Record<string, unknown> = {};
  for (const [way, command] of Object.entries(WAYS)) {
    const cwd = await mkdtemp(join(project.parent, "run-"));
    await using program = project.start(command, {
      cwd,
      env: { ...DEFAULT_VARIABLES, TASK: task, ...env?.(server) },
    });
    results[way] = { code: await program.exited, stdout: program.stdout, stderr: program.stderr };
    expected[way] = { code: 0, stdout: "Ann\n", stderr: "" };
  }
  assert.deepEqual(results, expected);
}

/** Declares the tests of these drivers. Returns a function that gives the project with a set of {@link VERSION_SETS}. */
export function testDrivers(drivers: readonly Driver[]): (versions: Versions) => Promise<Project> {
  const projects = new Map<Versions, Promise<Project>>();
  const projectWith = (versions: Versions): Promise<Project> =>
    projects.getOrInsertComputed(versions, () => projectWithPeers(versions).then(build));
  after(async () => {
    for (const project of projects.values()) {
      await project.then((one) => one[Symbol.asyncDispose](), () => {});
    }
  });

  for (const driver of drivers) {
    const skip = driver.server !== undefined && without(driver.server);
    describe(driver.name, () => {
      let server: Server;
      before(async () => {
        if (driver.server !== undefined && !skip) server = await startServer(driver.server);
      }, { timeout: TIMEOUT });
      after(() => server?.[Symbol.asyncDispose](), { timeout: TIMEOUT });

      for (const versions of VERSION_SETS) {
        const floors = driver.packages.flatMap((name) => name in versions ? `${name} ${versions[name]}` : []);
        if (floors.length === 0 && versions !== VERSION_SETS[0]) continue;
        const title = `${driver.name} runs in each way with ${floors.join(", ") || "the newest packages"}`;
        test(title, { skip, timeout: TIMEOUT }, async () => {
          await assertRuns(driver, { project: await projectWith(versions), server });
        });
      }
    });
  }
  return projectWith;
}
