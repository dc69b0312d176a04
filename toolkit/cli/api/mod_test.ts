// test: heavy
// test: posix
import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnOn } from "../../../tests/support/processes.ts";

const runtime = "Bun" in globalThis ? "bun" : "Deno" in globalThis ? "deno" : "node";
const start = (address, env) =>
  spawnOn(runtime, "tests/fixtures/tracked_gateway.ts", { args: ["--api_address", address], env });

for (const [env, exitCode] of [[{ SERVER: "native" }, 0], [{ FAIL: "1" }, 1]]) {
  test(`runGateway reports each error in the scope of its request, and then runs afterStop: ${Object.keys(env)}`, async () => {
    await using gateway = start("127.0.0.1:0", env);
    const [url] = await gateway.ready(/http:\/\/[\d.:]+/);
    const get = async (user) => await (await fetch(`${url}/bug/${user}`)).text();
    for (const user of ["ada", "bob"]) await get(user);
    const late = get("late");
    await gateway.ready(/^waiting$/m);
    assert.equal(await gateway.stop("SIGTERM"), exitCode, gateway.stderr);
    assert.equal(await late, "accepted");
    assert.deepEqual(gateway.stdout.match(/^track.*/gm), [
      "tracked for ada: Error: a bug",
      "tracked for bob: Error: a bug",
      "tracked for late: Error: a late bug",
      "tracker flushed",
    ]);
    assert.equal(/afterStop has failed.*no network/s.test(gateway.stderr), exitCode === 1);
  });
}

test("afterStop does not run after a failed start", async () => {
  await using gateway = start("127.0.0.1:port", {});
  assert.notEqual(await gateway.exited, 0);
  assert.doesNotMatch(gateway.stdout, /flushed/);
});
