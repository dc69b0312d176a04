/** Services in surroundings that are not of their making: proxies, clusters, few files. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { type AddressInfo, connect as connectSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { z } from "zod";
import { connect, SILENT, system } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { without } from "../../../tools/programs.ts";
import { binaryOf, currentRuntime, ROOT, runCommand } from "../../../tools/runtimes.ts";
import { spawnOn, spawnProgram } from "../../support/processes.ts";
import { Namespace } from "../../support/namespace.ts";
import { NEEDS_POSIX } from "../../support/systems.ts";

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), "muon-environment-"));
});
after(() => rm(directory, { recursive: true, force: true }));

test("calls and events between nodes use no proxy, whatever the environment says", async () => {
  const seen: string[] = [];
  const proxy = createServer((request, response) => {
    seen.push(`${request.method} ${request.url}`);
    response.writeHead(403).end();
  });
  proxy.on("connect", (request, socket) => {
    seen.push(`CONNECT ${request.url}`);
    socket.end();
  });
  proxy.listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const names = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"];
  const env = Object.fromEntries(names.flatMap((name) => [[name, url], [name.toLowerCase(), url]]));
  // This binary, not the pinned one: the test also runs on the lowest versions.
  const command = runCommand(currentRuntime(), "tests/fixtures/proxied.ts");
  await using program = spawnProgram(process.execPath, {
    args: command.args,
    env: {
      ...command.env,
      ...env,
      NO_PROXY: "",
      no_proxy: "",
      NODE_USE_ENV_PROXY: "1",
      DENO_NO_UPDATE_CHECK: "1",
      MICRO_REGISTRY_ADDRESS: directory,
    },
  });
  assert.equal(await program.exited, 0, program.stderr);
  assert.equal(program.stdout, "ws hello\nhttp hello\nmucp hello\naccepted 1\nreceived\n");
  assert.deepEqual(seen, []);
  proxy.close();
});

test("workers of a cluster have a free port each", async () => {
  await using program = spawnOn(currentRuntime(), "tests/fixtures/workers.ts");
  assert.equal(await program.exited, 0, program.stderr);
  const [one, other] = program.stdout.trim().split(" ");
  assert.match(one!, /^127\.0\.0\.1:\d+$/);
  assert.match(other!, /^127\.0\.0\.1:\d+$/);
  assert.notEqual(one, other);
});

/** Opens 200 connections, and closes them. */
async function overload(address: string, full?: Promise<unknown>) {
  const [host, port] = address.split(":");
  const sockets = Array.from({ length: 200 }, () => {
    const socket = connectSocket(Number(port), host);
    socket.on("error", () => {});
    return socket;
  });
  await Promise.all(sockets.map((socket) =>
    new Promise<void>((resolve) => {
      socket.on("connect", resolve);
      socket.on("close", () => resolve());
    })
  ));
  await full;
  for (const socket of sockets) socket.destroy();
}

test("a service survives more connections than it may have open files", { skip: NEEDS_POSIX }, async () => {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/talker.ts");
  await using service = spawnProgram("/bin/sh", {
    args: ["-c", 'ulimit -n 100; exec "$0" "$@"', file, ...args],
    env: { ...env, MICRO_REGISTRY_ADDRESS: directory },
  });
  await service.ready(/ready/);
  await using mesh = await connect({ registryAddress: directory, log: SILENT });
  const [record] = await mesh.registry.getService("talker");
  await overload(record!.nodes[0]!.address);
  // It listens again when it has closed some.
  await until(() => mesh.call("talker", "Talker.Log", 1).then(() => true), { despiteErrors: true });
  assert.equal(await service.stop("SIGTERM"), 0);
});

test("so does a service that only its port keeps alive", { skip: NEEDS_POSIX }, async () => {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/started.ts");
  await using service = spawnProgram("/bin/sh", {
    args: ["-c", 'ulimit -n 100; exec "$0" "$@"', file, ...args],
    env,
  });
  await service.ready(/ready/);
  const address = /ready at (\S+)/.exec(service.stdout)![1]!;
  let ended: unknown;
  void service.exited.then((code) => ended = code);
  await overload(address, currentRuntime() === "deno" ? service.ready(/settled/) : undefined);
  await until(() => {
    assert.equal(ended, undefined, "the process has ended");
    return fetch(`http://${address}/healthz`, { method: "HEAD" }).then(({ ok }) => ok, () => false);
  });
});

test(
  "a program that watches a store outlasts a restart of its server",
  { skip: without("etcd") },
  async () => {
    await using server = await startServer("etcd", {
      args: ["--heartbeat-interval=10", "--election-timeout=50"],
    });
    const url = `etcd://${server.address}`;
    await using program = spawnOn(currentRuntime(), "tests/fixtures/watcher.ts", { env: { MUON_KV: url } });
    await program.ready(/saw/);
    await server.kill();
    await server.restart();
    await using mesh = await connect({ registry: "memory", settings: { kv: url } });
    await mesh.use(kv("notes", z.string())).set("one", "back");
    await program.ready(/saw .*back/);
  },
);

/** The permissions of Deno in the row of `docs/guides/install.md` that begins with a text. */
async function permissions(row: string): Promise<string[]> {
  const page = await readFile(join(ROOT, "docs/guides/install.md"), "utf8");
  const line = page.split("\n").find((line) => line.startsWith(`| ${row} `));
  return /`(--allow-[^`]*)`/.exec(line ?? "")![1]!.split(" ");
}

function command(allowed: readonly string[], args: readonly string[]): string[] {
  const script = join(ROOT, "tests", "fixtures", "permitted.ts");
  return ["run", "--no-prompt", "--no-check", "--quiet", ...allowed, script, ...args];
}

if (currentRuntime() === "deno") {
  test("a program in memory needs the network alone", async () => {
    await using program = spawnProgram(binaryOf("deno"), {
      args: command(await permissions("`memory`"), ["memory"]),
    });
    assert.equal(await program.exited, 0, program.stderr);
  });

  test("a program with the file registry needs its directory, too", { skip: NEEDS_POSIX }, async () => {
    const own = (await permissions("`file`, the default")).map((flag) =>
      flag.replaceAll("/tmp/muon-1000", join(directory, `muon-${process.getuid?.()}`))
        .replaceAll("/home/ann", directory)
    );
    const given = (await permissions("`file`, in `/srv/registry`")).map((flag) =>
      flag.replace("/srv/registry", join(directory, "given"))
    );
    for (const args of [command(own, ["file"]), command(given, ["file", join(directory, "given")])]) {
      await using program = spawnProgram(binaryOf("deno"), {
        args,
        env: { TMPDIR: directory, HOME: directory, XDG_STATE_HOME: "" },
      });
      assert.equal(await program.exited, 0, program.stderr);
    }
  });

  test(
    "a program with the mdns registry needs the network's interfaces, too",
    { skip: without("namespaces") },
    async () => {
      await using machine = await Namespace.open();
      await using program = machine.spawn(binaryOf("deno"), {
        args: command(await permissions("`mdns`"), ["mdns"]),
      });
      assert.equal(await program.exited, 0, program.stderr);
    },
  );
}

test("a store whose directory cannot be created names the variable and the flag that move it", async () => {
  const real = await system();
  const denied = Object.assign(new Error("read-only file system"), { code: "EROFS" });
  const files = { ...real.platform.files, makeDirectory: () => Promise.reject(denied) };
  const platform = { ...real.platform, files, stateDirectory: join(directory, "state") };
  await using mesh = await connect({ registry: "memory", log: SILENT, system: { ...real, platform } });
  await assert.rejects(
    mesh.use(kv("notes", z.string())).get("one"),
    /--kv sqlite:PATH, or .* XDG_STATE_HOME/,
  );
});

test("a registry on a read-only file system says how to do without one", async () => {
  const real = await system();
  const denied = Object.assign(new Error("read-only file system"), { code: "EROFS" });
  const files = { ...real.platform.files, makeDirectory: () => Promise.reject(denied) };
  const platform = { ...real.platform, files, runtimeDirectory: join(directory, "read-only") };
  await using mesh = await connect({ broker: "memory", log: SILENT, system: { ...real, platform } });
  const record = {
    name: "a",
    version: "1",
    metadata: {},
    endpoints: [],
    nodes: [{ id: "a", address: "127.0.0.1:1", metadata: {} }],
  };
  await assert.rejects(mesh.registry.register(record, { ttl: 60_000 }), /--registry memory/);
});
