/** The files of docs/guides/node.md, with both bundlers of Next.js. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { once } from "node:events";
import { cp, rm } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { blockWith } from "../support/project.ts";
import { filesOf, LONG_NAME, projectWith, writeFiles } from "./toolchain.ts";

const NEXT = "node node_modules/next/dist/bin/next";
const { "next.config.js": externalConfig, ...files } = await filesOf("node.md");
const guide = Object.fromEntries(Object.entries(files).filter(([path]) => path.startsWith("app/")));

/** Uses what muon loads late, and an error from the mesh, which another bundle's copy of muon has created. */
const PARTS = `import { connect, MuonError } from "@muon/muon";
import { kv } from "@muon/muon/os";
import * as z from "zod";
import { getMesh } from "../mesh";

const visits = kv("visits", z.number());

export async function GET() {
  const mesh = await getMesh();
  await mesh.use(visits).set("ada", 7);
  const withPlugin = await connect({ registry: "memory", selector: process.env.SELECTOR_FILE });
  await withPlugin[Symbol.asyncDispose]();
  return Response.json({
    edition: 0,
    stores: globalThis.openDatabases,
    stored: await mesh.use(visits).get("ada"),
    accepted: (await mesh.publish("user.created", { id: "42" })).accepted,
    isMuonError: await mesh.call("greeter", "Greeter.Hello", {}).catch((error) => error instanceof MuonError),
    missing: await connect({ registry: "memory", codecs: ["bson"] }).catch((error) => error.message),
  });
}`;

/** `next dev` asks npm for the latest version, which no setting turns off. */
const OFFLINE = `const { fetch } = globalThis;
globalThis.fetch = (input, ...rest) =>
  /^https:/.test(input.url ?? input) ? Promise.reject(new Error("offline")) : fetch(input, ...rest);`;

/** Counts the open databases. With a store on a server, each would be a connection. */
const COUNT_DATABASES = `const sqlite = require("node:sqlite");
globalThis.openDatabases = 0;
sqlite.DatabaseSync = class extends sqlite.DatabaseSync {
  constructor(...args) { super(...args); globalThis.openDatabases++; }
  close() { super.close(); globalThis.openDatabases--; }
};`;

const project = await projectWith([
  "next@16.5.3",
  "react@19",
  "react-dom@19",
  "@types/react@19",
  "typescript@5.9",
]);
await rm(join(project.folder, "client.ts"));
await writeFiles(project, {
  "app/layout.jsx": "export default ({ children }) => <html><body>{children}</body></html>;",
  "nth.ts": await blockWith("docs/guides/plugins.md", "// nth.ts"),
  "preload.cjs": OFFLINE + COUNT_DATABASES,
});
const env = {
  NEXT_TELEMETRY_DISABLED: "1",
  NODE_OPTIONS: `--require ${JSON.stringify(join(project.folder, "preload.cjs"))}`,
  SELECTOR_FILE: join(project.folder, "nth.ts"),
  XDG_CONFIG_HOME: join(project.parent, "config"),
};

// All calls pass this proxy, which counts their connections.
let connections = 0;
const proxy = createServer((socket) => {
  connections++;
  pipeline(socket, connect(servicePort, "127.0.0.1"), socket, () => {});
}).listen(0, "127.0.0.1");
await once(proxy, "listening");
const [servicePort] = await freePorts();
const greeter = project.start(
  `bun main.ts --server_address 127.0.0.1:${servicePort} --server_advertise 127.0.0.1:${proxy.address().port}`,
);
await greeter.ready(/muon: greeter/);
after(async () => {
  await greeter.stop();
  proxy.close();
  await project[Symbol.asyncDispose]();
});

async function get(port, path) {
  const response = await fetch(`http://127.0.0.1:${port}${path}`);
  const text = await response.text();
  assert.equal(response.status, 200, `${path}: ${text}`);
  return text;
}

async function assertServes(port) {
  assert.match(await get(port, "/"), /<h1>Hello Ada<\/h1>/);
  assert.deepEqual(JSON.parse(await get(port, `/hello?name=${LONG_NAME}`)), {
    greeting: `Hello ${LONG_NAME}`,
  });
  const { missing, stored, accepted, isMuonError } = JSON.parse(await get(port, "/parts"));
  assert.deepEqual({ stored, accepted, isMuonError }, { stored: 7, accepted: 1, isMuonError: true });
  assert.match(missing, /needs the package bson\. Run: npm install bson/);
}

function writeApplication({ isExternal }) {
  const config = isExternal ? externalConfig : "export default {};";
  return writeFiles(project, {
    ...guide,
    "app/parts/route.js": PARTS,
    "next.config.js": config.replace("{", `{ output: "standalone",`),
  });
}

for (const bundler of ["turbopack", "webpack"]) {
  for (const isExternal of [false, true]) {
    test(`${bundler} builds standalone output without a warning, with muon ${isExternal ? "outside of" : "in"} the bundle`, async () => {
      await writeApplication({ isExternal });
      assert.doesNotMatch(await project.sh(`${NEXT} build --${bundler} 2>&1`, { env }), /warning|@muon/i);
      const cwd = join(project.parent, `${bundler}-${isExternal}`);
      const [port] = await freePorts();
      await cp(join(project.folder, ".next", "standalone"), cwd, { recursive: true, verbatimSymlinks: true });
      await using next = project.start("node server.js", {
        cwd,
        env: { ...env, HOSTNAME: "127.0.0.1", PORT: `${port}` },
      });
      await next.ready(/Ready/);
      await assertServes(port).catch((error) => assert.fail(`${error.message}\n${next.stderr}`));
    });
  }

  test(`reloads of next dev with ${bundler} open no connections`, async () => {
    await writeApplication({ isExternal: bundler === "webpack" });
    const [port] = await freePorts();
    const next = project.start(`${NEXT} dev --${bundler} -H 127.0.0.1 -p ${port}`, {
      env: { ...env, NODE_ENV: "development" },
    });
    try {
      await next.ready(/Ready/);
      await assertServes(port);
      const opened = async () => ({ connections, stores: JSON.parse(await get(port, "/parts")).stores });
      const before = await opened();
      assert.ok(before.connections > 0 && before.stores > 0);
      for (const edition of [1, 2, 3]) {
        await writeFiles(project, {
          "app/mesh.ts": `${guide["app/mesh.ts"]}export const edition = ${edition};`,
          "app/parts/route.js": PARTS.replace("edition: 0", `edition: ${edition}`),
        });
        await until(async () => JSON.parse(await get(port, "/parts")).edition === edition, {
          what: "Next.js to reload",
        });
        await assertServes(port);
      }
      assert.deepEqual(await opened(), before);
    } finally {
      // A kill would leave the child that serves.
      await next.stop();
    }
  });
}
