// test: once
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { jsonLogger } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { readCommandLine } from "../process/command_line.ts";
import { ProgramNode } from "./program_node.ts";
import { PROGRAM_FLAGS, readProgramSettings } from "./settings.ts";

test("the timeout of an event begins when it is posted", async () => {
  const requests = [];
  const server = createServer((request, response) => requests.push({ path: request.resume().url, response }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const lines = [];
  const log = jsonLogger((line) => lines.push(JSON.parse(line)));
  const clock = new VirtualClock();
  const args =
    `--server_name py --server_address 127.0.0.1:${server.address().port} --sidecar_concurrency 1 ` +
    "--subscribe a=/a --subscribe b=/b";
  await using line = await readCommandLine(args.split(" "), {
    flags: PROGRAM_FLAGS,
    serviceFlags: ["server_name", "server_address"],
    code: { registry: "memory", broker: "memory", transport: "memory", log },
    system: createVirtualSystem({ clock }),
  });
  const node = new ProgramNode(line, await readProgramSettings(line));
  const service = await node.service({ address: undefined });
  await service.start();
  await node.register();
  const pathsAfter = async (ms, count) => {
    await clock.advance(ms);
    await until(async () => (await clock.advance(1), requests.length >= count));
    return requests.map(({ path }) => path).join(" ");
  };
  try {
    for (const topic of "ab") await service.publish(topic, {});
    assert.equal(await pathsAfter(0, 1), "/a");
    // The first times out, and the second has waited that long.
    assert.equal(await pathsAfter(300_000, 2), "/a /b");
    await clock.advance(200_000);
    requests[1].response.end();
    assert.equal(await pathsAfter(0, 3), "/a /b /a");
    requests[2].response.end();
    await until(async () => (await service.broker.queues()).every(({ waiting }) => waiting === 0));
    const failed = lines.filter(({ message }) => message === "event handler failed");
    assert.deepEqual(failed.map(({ topic }) => topic), ["a"]);
  } finally {
    server.closeAllConnections();
    server.close();
  }
});

test("a plugin's own flag --sidecar_concurrency wins", async () => {
  const flags = { sidecar_concurrency: { type: "string", help: "Its own" } };
  const plugins = [definePlugin({ kind: "registry", name: "own", flags, create() {} })];
  await using line = await readCommandLine(["--registry", "own", "--sidecar_concurrency", "2"], {
    flags: PROGRAM_FLAGS,
    code: { plugins },
    system: createVirtualSystem(),
  });
  assert.equal(line.flags.sidecar_concurrency, undefined);
});
