/** Faults of stores that take long, or need root. */
import assert from "node:assert/strict";
import { mkdtemp, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect } from "../../../mod.ts";
import { kv, lock } from "../../../os/mod.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, runCommand, RUNTIMES } from "../../../tools/runtimes.ts";
import { spawnOn, spawnProgram } from "../../support/processes.ts";
import { FAULTY, faultyStore, recovered } from "../../support/faulty_store.ts";
import { withStore } from "../../support/stores.ts";

const numbers = kv("numbers", z.number());
const leader = lock("leader");

for (const name of [...FAULTY, "mariadb"] as const) {
  const skip = name !== "sqlite" && without(name);

  test(
    `${name}: in a silent cut of 30 s the holder gives up, and after it a waiter takes over`,
    { skip },
    async () => {
      await using store = await faultyStore(name);
      await using a = await connect(withStore({ kv: store.url }));
      await using b = await connect(withStore({ kv: store.url }));
      const lost = await a.use(leader).acquire();
      await b.use(leader).holder();
      const waiting = b.use(leader).acquire();
      {
        using _cut = store.cut("silent");
        await Promise.all([
          assert.rejects(a.use(numbers).set("late", 1), { status: "unavailable" }),
          sleep(15_000),
        ]);
        assert.ok(lost.signal.aborted);
        await sleep(15_000);
      }
      await b.use(numbers).set("sum", 1, { lease: await waiting });
      await assert.rejects(recovered(() => a.use(numbers).set("sum", 2, { lease: lost })), {
        status: "aborted",
      });
      assert.equal(await a.use(numbers).get("late"), undefined);
    },
  );

  test(`${name}: three runtimes lose no update, and a killed follower blocks nobody`, { skip }, async () => {
    await using store = await faultyStore(name);
    await using mesh = await connect(withStore({ kv: store.url }));
    const env = { MUON_KV: store.url };
    const lease = await mesh.use(leader).acquire();
    await using follower = spawnOn(currentRuntime(), "tests/fixtures/lock_holder.ts", { env });
    await follower.ready(/waiting/);
    const counters = RUNTIMES.map((runtime) =>
      spawnOn(runtime, "tests/fixtures/counter.ts", { args: ["500"], env })
    );
    for (const counter of counters) assert.equal(await counter.exited, 0, counter.stderr);
    assert.equal(await mesh.use(numbers).get("shared"), 1_500);
    assert.equal(await follower.stop("SIGKILL"), null);
    await lease.release();
    assert.ok(await mesh.use(leader).try());
  });

  // On a full disk, MariaDB waits for space, or stops.
  if (name === "mariadb") continue;
  test(`${name}: a full disk refuses writes, keeps what was written, and recovers`, {
    skip: skip || without("namespaces"),
  }, async () => {
    const disk = await mkdtemp(join(tmpdir(), "muon-disk-"));
    const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/full_disk.ts", [name, disk]);
    const script = 'mount -t tmpfs -o size=80m muon "$0" && exec "$@"';
    await using program = spawnProgram("unshare", {
      args: ["-m", "sh", "-c", script, disk, file, ...args],
      env,
    });
    assert.equal(await program.exited.finally(() => rmdir(disk)), 0, program.stderr);
    assert.match(program.stdout, /recovered/);
  });
}
