/** muon does not own its process, nor its files. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { Project } from "../support/project.ts";

const project = await Project.of("greeter");
await project.link([]);
await project.sh("cp -r node_modules/@muon/muon node_modules/copy");
after(() => project[Symbol.asyncDispose]());

await project.write(
  "worker.js",
  `
import { isMainThread, Worker } from "node:worker_threads";
if (isMainThread) new Worker(new URL(import.meta.url));
else {
  const copies = await Promise.all([import("@muon/muon"), import("./node_modules/copy/dist/mod.js")]);
  const started = copies.map(() => Promise.withResolvers());
  const services = copies.map(({ createService }, n) => createService({ name: "s" + n, afterStart: started[n].resolve }));
  const runs = services.map((service) => service.run());
  await Promise.all(started.map(({ promise }) => promise));
  const { status } = await services[0].call("s1", "Debug.Health");
  await Promise.all([...runs, ...services.map((service) => service.stop())]);
  console.log(status);
}`,
);

for (const runtime of ["deno run -A", "bun", "node"]) {
  test(`${runtime}: two copies run in a worker, and stop together`, async () => {
    assert.equal(await project.sh(`${runtime} worker.js`), "ok\n");
  });
}

await project.write(
  "reinstall.js",
  `
import { renameSync } from "node:fs";
import { createService, system } from "@muon/muon";
const machine = await system();
const loaded = Promise.withResolvers();
const { loadDialers } = machine.platform;
machine.platform.loadDialers = () => loadDialers().finally(loaded.resolve);
const service = createService({ name: "shop", system: machine, registry: "memory", broker: "memory" });
await service.start();
await loaded.promise;
renameSync("node_modules", "away");
const health = await service.call("shop", "Debug.Health").finally(() => renameSync("away", "node_modules"));
console.log(health.status);
await service.stop();`,
);

for (const runtime of ["deno run -A", "deno run -NESW --allow-read=.", "node"]) {
  test(`${runtime}: a running service makes its first call while node_modules is gone`, async () => {
    assert.equal(await project.sh(`${runtime} reinstall.js`), "ok\n");
  });
}

test("under bun --hot, run replaces the earlier runs of its service, and Ctrl-C ends the process", async () => {
  const ports = await freePorts(2);
  const save = (code) =>
    project.write(
      "hot.js",
      `
import { createService } from "@muon/muon";
const hooks = { afterStart: () => console.log("up ${code}"), afterStop: () => console.log("down ${code}") };
for (const port of [${ports}]) createService({ name: "hot", address: ":" + port, ...hooks }).run().then(() => console.log("ended ${code}"));`,
    );
  await save(1);
  await using bun = project.start("bun --hot hot.js");
  const count = (line) => bun.stdout.split(line).length - 1;
  for (const code of [1, 2, 3]) {
    if (code > 1) await save(code);
    await until(() => count(`up ${code}`) - count(`down ${code}`) === 2, {
      state: () => bun.stdout + bun.stderr,
    });
  }
  assert.equal(await bun.stop("SIGINT"), 0);
  assert.deepEqual([count("down"), count("ended")], [count("up"), 2]);
  assert.equal(
    bun.stderr.match(/changes will not be loaded.*bun --watch or muon dev/g)?.length,
    1,
    bun.stderr,
  );
});

test("without a permission, Deno's first error has all flags that the start needs", async () => {
  await project.write(
    "denied.js",
    `import { createService } from "@muon/muon";
await createService({ name: "shop" }).run();`,
  );
  const flags = [];
  for (const granted of ["", "-SERW", "-NSE", "-NSER"]) {
    const output = await project.sh(`! deno run --no-prompt ${granted} denied.js 2>&1`);
    assert.equal(output.trim().split("\n").length, 1, output);
    flags.push(/Run Deno with -A, .*: ((?:--allow-\w+ )+)/.exec(output)[1]);
  }
  await using service = project.start(`deno run --no-prompt ${flags[0]} denied.js`);
  await service.ready(/muon: shop/);
  assert.equal(new Set(flags).size, 1);
});

for (
  const [runtime, advice] of [["deno run -A", /^Run Deno with --unstable-kv/], [
    "node",
    /Run: npm install @deno\/kv\b/,
  ]]
) {
  test(`${runtime}: without Deno KV, a start fails with one line and opens no port, and a caller connects`, async () => {
    await project.write(
      "denokv.js",
      `import { connect, createService } from "@muon/muon";
await (await connect({ registry: "denokv", logLevel: "error" }))[Symbol.asyncDispose]();
console.log("connected");
await createService({ name: "shop", registry: "denokv", logFormat: "text", beforeStart: () => console.log("next") }).run();`,
    );
    await using service = project.start(`${runtime} denokv.js`);
    assert.equal(await service.exited, 1);
    assert.equal(service.stdout, "connected\n");
    assert.match(service.stderr, /^.*\n$/);
    assert.match(service.stderr, advice);
  });
}

test("without the client of an external topic, a subscriber fails before its port opens", async () => {
  const clients = {
    kafka: "@platformatic/kafka",
    rabbitmq: "amqplib",
    nats: "@nats-io/transport-node",
    jetstream: "@nats-io/transport-node",
  };
  await project.write(
    "external.js",
    `import { createService, SILENT } from "@muon/muon";
for (const broker of ${JSON.stringify(Object.keys(clients))}) {
  const options = { name: "shop", log: SILENT, externalTopics: { a: broker + "://127.0.0.1:1" } };
  await using unused = createService(options);
  await unused.start();
  // A start that reached this address would fail for that.
  const service = createService({ ...options, address: unused.address }).subscribe("a", () => {}, { everyNode: true });
  console.log(await service.start().catch(({ message }) => /needs the package (\\S+)\\./.exec(message)?.[1] ?? message));
}`,
  );
  assert.deepEqual((await project.sh("node external.js")).trim().split("\n"), Object.values(clients));
});

const hotService = (code, prefix = "") => `
import { createService } from "@muon/muon";
${prefix} createService({ name: "hot", afterStart: () => console.log("up ${code}") }).run();`;

for (const isMended of [true, false]) {
  test(`under bun --hot, Ctrl-C ends the process after a syntax error that ${isMended ? "is mended" : "stays"}`, async () => {
    await project.write("mended.js", hotService(1));
    await using bun = project.start("bun --hot mended.js");
    await bun.ready(/up 1/);
    await project.write("mended.js", "(((");
    await until(() => bun.stderr.includes("((("));
    if (isMended) await project.write("mended.js", hotService(2)).then(() => bun.ready(/up 2/));
    assert.equal(await bun.stop("SIGINT"), isMended ? 0 : 130);
  });
}

test("under bun --hot, the code after a reloaded run has as much time as without --hot", async () => {
  await project.write("slow.js", hotService(1));
  await using bun = project.start("bun --hot slow.js");
  await bun.ready(/up 1/);
  await project.write(
    "slow.js",
    `${hotService(2, "const run =")} run.then(() => setTimeout(console.log, 1000, "clean"));`,
  );
  await bun.ready(/up 2/);
  assert.equal(await bun.stop("SIGINT"), 0);
  assert.match(bun.stdout, /clean/);
});

test("under bun --hot, a save that has waited for await run starts nothing after Ctrl-C", async () => {
  await project.write("awaited.js", hotService(1, "await"));
  await using bun = project.start("bun --hot awaited.js");
  await bun.ready(/up 1/);
  await project.write("awaited.js", hotService(2, "await"));
  // Bun shows no sign that it has noticed the save.
  await new Promise((resolve) => setTimeout(resolve, 500));
  assert.equal(await bun.stop("SIGINT"), 0);
  assert.doesNotMatch(bun.stdout, /up 2/);
});

test("under bun --hot, runGateway replaces the earlier gateway", async () => {
  const [port] = await freePorts(1);
  const save = (code) =>
    project.write(
      "gateway.js",
      `
import { runGateway } from "@muon/muon/api";
import { defineWeb } from "@muon/muon/web";
import { Hono } from "hono";
runGateway({ web: defineWeb({ app: new Hono().get("/", (c) => c.text("${code}")) }), afterStop: () => console.log("down ${code}") });`,
    );
  await save(1);
  await using bun = project.start(`bun --hot gateway.js --api_address 127.0.0.1:${port}`);
  for (const code of [1, 2, 3]) {
    if (code > 1) await save(code);
    await until(async () => await (await fetch(`http://127.0.0.1:${port}`)).json() === code, {
      despiteErrors: true,
      state: () => bun.stdout + bun.stderr,
    });
  }
  assert.equal(await bun.stop("SIGTERM"), 0);
  assert.match(bun.stdout, /down 1.*down 2.*down 3/s);
});

test("under bun --hot, Ctrl-C ends a gateway whose stop needs a timer after a syntax error", async () => {
  const [port] = await freePorts(1);
  await project.write(
    "halted.js",
    `import { runGateway } from "@muon/muon/api"; runGateway({ afterStop: () => Bun.sleep(100) });`,
  );
  await using bun = project.start(`bun --hot halted.js --api_address 127.0.0.1:${port}`);
  await until(async () => await (await fetch(`http://127.0.0.1:${port}`)).text() !== "", {
    despiteErrors: true,
  });
  await project.write("halted.js", "(((");
  await until(() => bun.stderr.includes("((("));
  assert.equal(await bun.stop("SIGINT"), 130);
});

const NO_FILES = `
import { closeSync, openSync } from "node:fs";
import { createService, system } from "@muon/muon";
const machine = await system();
let attempts = 0;
const loaded = Promise.withResolvers();
const { loadDialers } = machine.platform;
machine.platform.loadDialers = () => {
  if (++attempts > 1) return loadDialers().finally(loaded.resolve);
  const files = [];
  try { for (;;) files.push(openSync(".", "r")); } catch {}
  const result = loadDialers();
  Promise.allSettled([result]).then(() => files.forEach((file) => closeSync(file)));
  return result;
};
const service = createService({ name: "shop", system: machine });
await service.start();
await loaded.promise;
console.log((await service.call("shop", "Debug.Health")).status);
await service.stop();`;

for (const runtime of ["deno run -A", "node"]) {
  test(`${runtime}: a process without spare files loads the code of calls later`, async () => {
    await project.write("no_files.js", NO_FILES);
    assert.equal(await project.sh(`ulimit -n 300; ${runtime} no_files.js`), "ok\n");
  });
}
