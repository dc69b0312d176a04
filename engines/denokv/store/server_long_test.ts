/** The real server `denokv`, 60 ms away, with Deno's own client and with the package. */
// test: once
// test: alone
import assert from "node:assert/strict";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT, runCommand } from "../../../tools/runtimes.ts";
import { DENOKV_TOKEN } from "../../../tools/servers/denokv.ts";
import { startServer } from "../../../tools/servers/server.ts";

const LONG = { skip: without("denokv"), timeout: 1_500_000 };
const FIXTURE = join(ROOT, "tests/fixtures/deno_kv_client.ts");

/** Starts a process that reaches the server over a link of its own. */
async function client(server, command, roundTrip = 60) {
  const [runtime, ...flags] = command.split(" ");
  const link = await breakableLink(server.port, undefined, roundTrip);
  const { file, args, env } = runCommand(runtime, FIXTURE, [`http://${link.address}`]);
  const program = spawnProgram(file, {
    args: args.toSpliced(1, 0, ...flags),
    env: { ...env, DENO_KV_ACCESS_TOKEN: DENOKV_TOKEN },
  });
  const [, address] = await program.ready(/serves (\S+)/);
  return {
    link,
    program,
    isReady: async () => (await fetch(`http://${address}/readyz`)).ok,
    async do(action, argument = "a") {
      const response = await fetch(`http://${address}/do/${action}/${argument}`);
      return response.ok ? await response.json() : assert.fail(await response.text());
    },
    [Symbol.asyncDispose]: () => (link.kill(), program[Symbol.asyncDispose]()),
  };
}

for (const command of ["deno --unstable-kv", "deno", "bun", "node"]) {
  test(
    `${command}: pages and expiry work, and so does a process whose connections have died`,
    LONG,
    async () => {
      await using server = await startServer("denokv");
      await using one = await client(server, command);
      const keys = Array.from({ length: 200 }, (_, n) => `k${100 + n}`);
      await Promise.all(keys.map((key) => one.do("set", key)));
      assert.deepEqual(await one.do("keys", keys[9]), keys.slice(10));
      using file = new DatabaseSync(join(server.setup.folder, "kv.db"), { readOnly: true });
      const expiring = file.prepare("SELECT count(*) AS n FROM kv WHERE expiration_ms > ?");
      assert.equal(expiring.get(Date.now() + 3_155_760_000_000).n, keys.length);

      for (const isStillDown of [false, true]) {
        // Over HTTP/1.1, this leaves many idle connections.
        await Promise.all(keys.slice(0, 30).map((key) => one.do("get", key)));
        one.link[isStillDown ? "freeze" : "forget"]();
        if (isStillDown) {
          await until(async () => !await one.isReady());
          one.link.forget();
        }
        const works = (action) => one.do(action).catch(() => one.do(action)).catch(() => one.do(action));
        await Promise.all(["set", "services"].map(works));
        for (const action of ["get", "set", "services"]) await one.do(action);
        await until(one.isReady);
        one.link.thaw();
      }
      assert.equal(await one.program.stop("SIGTERM"), 0);
    },
  );
}

test("beside a near process that imports, far processes write and lock", LONG, async () => {
  await using server = await startServer("denokv");
  await using near = await client(server, "bun", 0);
  await using deno = await client(server, "deno --unstable-kv");
  await using node = await client(server, "node");
  let isImporting = true;
  const work = async (far) => {
    while (isImporting) for (const action of ["set", "lock"]) await far.do(action);
  };
  await Promise.all([near.do("import", 15).finally(() => isImporting = false), work(deno), work(node)]);
});

test("under 50 restarts, three processes lose no increment, and double none", LONG, async () => {
  await using server = await startServer("denokv");
  await using stack = new AsyncDisposableStack();
  const clients = await Array.fromAsync(
    ["deno --unstable-kv", "bun", "node"],
    async (command) => stack.use(await client(server, command)),
  );
  const confirmed = clients.map(() => []);
  let [next, isOver] = [0, false];
  stack.defer(() => void (isOver = true));
  const counting = clients.map(async (one, at) => {
    while (!isOver) {
      const id = next++;
      await one.do("count", id).then(() => confirmed[at].push(id), () => sleep(50));
    }
  });
  using file = new DatabaseSync(join(server.setup.folder, "kv.db"), { readOnly: true, timeout: 10_000 });
  const stored = file.prepare(
    "SELECT max(version) AS version FROM kv WHERE instr(k, CAST('values/count' AS BLOB))",
  );
  for (let restart = 0; restart < 50; restart++) {
    for (const { version } = stored.get(); stored.get().version === version;) await sleep(1);
    // Every other restart comes while the response to that commit is on its way.
    if (restart % 2 === 1) await sleep(restart * 37 % 400);
    for (const { link } of clients) link.cut();
    await server.kill();
    await server.restart();
  }
  isOver = true;
  await Promise.all(counting);
  for (const [at, one] of clients.entries()) {
    await until(() => one.do("count", next++), { despiteErrors: true });
    confirmed[at].push(next - 1);
  }
  const counted = await clients[0].do("get", "count");
  console.log(`${next} tried, ${confirmed.map(({ length }) => length)} confirmed, ${counted.length} counted`);
  assert.ok(counted.length > confirmed.flat().length, "some responses were lost");
  assert.equal(new Set(counted).size, counted.length);
  assert.ok(new Set(confirmed.flat()).isSubsetOf(new Set(counted)));
});
