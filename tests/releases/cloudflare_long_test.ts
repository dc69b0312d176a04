/** A Worker of a release and a current one, on workerd. */
// test: once
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";
import { until } from "../../testing/conformance/real_time.ts";
import { writeBackup } from "../../toolkit/store/backup_file.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { releasesSince } from "./stored/fixture.ts";
import { OBJECTS, objectsOf, queues, startWorkers } from "../support/miniflare.ts";
import { spawnOn } from "../support/processes.ts";
import { recentReleases } from "../support/releases.ts";
import { SECRET as ADMIN_SECRET } from "../support/worlds/admin_world.ts";

const WORKER = "tests/fixtures/releases/worker.ts";
const ADMIN_WORKER = "tests/fixtures/releases/admin_worker.ts";
const TOKEN = "a token of the operator";
/** When the events for later are due, in ms. The old Worker must have stopped by then. */
const DELAY = 10_000;

async function bundleOf(old, main = WORKER) {
  cpSync(join(ROOT, main), join(old.folder, main));
  const tool = releasesSince("793fbd99").includes(old.commit) ? "tools/build/edge.ts" : "tools/edge_build.ts";
  const { forEdge } = await import(pathToFileURL(join(old.folder, tool)).href);
  const { outputFiles } = await build({
    entryPoints: [join(old.folder, main)],
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker"],
    external: ["node:crypto"],
    plugins: [forEdge(old.folder)],
    write: false,
    logLevel: "error",
  });
  return outputFiles[0].text;
}

function workerOf(age: "old" | "new", { contents, variables, main = WORKER }) {
  return {
    name: "shop",
    main,
    ...(age === "old" && { contents }),
    compatibilityFlags: ["nodejs_compat"],
    variables: { RELEASE: age, MUON_OPERATOR_TOKEN: TOKEN, ...variables },
    ...OBJECTS,
    ...queues("events"),
  };
}

async function call({ url }, method: string, input: unknown = {}) {
  const headers = { "content-type": "application/json", "idempotency-key": "key" };
  const response = await fetch(`${url}/shop.Shop/${method}`, {
    method: "POST",
    headers,
    body: JSON.stringify(input),
  });
  const output = await response.json();
  assert.equal(response.status, 200, JSON.stringify(output));
  return output;
}

async function letters({ url }, method = "GET") {
  const request = { method, headers: { authorization: `Bearer ${TOKEN}` } };
  return await (await fetch(`${url}/.muon/dead-letters?id=all`, request)).json();
}

/** Runs `muon store` of a checkout against a Worker. */
async function runStore(checkout: string, { url }, args: string[]) {
  await using command = spawnOn(currentRuntime(), join(checkout, "toolkit/cli/muon.ts"), {
    args: ["store", ...args, "--worker", url],
    env: { MUON_ADMIN_SECRET: ADMIN_SECRET },
    cwd: checkout,
  });
  return { code: await command.exited, output: command.stdout + command.stderr };
}

const bundled = await Array.fromAsync(
  recentReleases(),
  async (old) => ({ old, contents: old.skip ? "" : await bundleOf(old) }),
);

for (const { old, contents } of bundled) {
  const { skip } = old;
  const worker = (age, variables = {}) => workerOf(age, { contents, variables });

  for (const variables of [{}, { MUON_NAMESPACE: "shop-eu" }]) {
    test(
      `opens the Durable Objects of ${old.commit}, with ${JSON.stringify(variables)}`,
      { skip },
      async () => {
        const state = mkdtempSync(join(old.folder, "state-"));
        let written;
        let tokens;
        {
          await using released = await startWorkers([worker("old", variables)], state);
          await call(released, "Write");
          await call(released, "Pay");
          tokens = await call(released, "Tokens");
          await call(released, "Revoke", tokens[1]);
          await until(async () => (written = await letters(released)).latest.length > 0, {
            what: "the dead letter",
          });
          await call(released, "Schedule", DELAY);
        }
        await using current = await startWorkers([worker("new", variables)], state);
        assert.equal(await call(current, "Pay"), "old");
        assert.equal(await call(current, "Verify", tokens[0]), "ada");
        assert.equal(await call(current, "Verify", tokens[1]), "unauthenticated");
        const found = await letters(current);
        // Compare only the fields that the release showed, because later releases have added these two.
        const latest = found.latest.map(({ uniqueId, letterId, ...letter }) => ({
          ...letter,
          ...releasesSince("eefecb9").includes(old.commit) && { uniqueId },
          ...releasesSince("fca51196").includes(old.commit) && { letterId },
        }));
        assert.deepEqual({ ...found, latest }, written);
        assert.deepEqual(await letters(current, "POST"), { again: 1 });
        for (const id of ["letter", "outbox", "broker"]) await current.printed(new RegExp(`new got ${id} 7`));
        assert.deepEqual(await call(current, "Read"), {
          notes: [["a/ü", "stays"]],
          orders: ["row3", "row2"],
          prices: { rate: 2 },
          canceled: [true, true],
        });
        assert.doesNotMatch(current.output(), /got far/);
      },
    );
  }

  if (releasesSince("dc387ef8").includes(old.commit)) {
    for (const [from, to] of [["old", "new"], ["new", "old"]] as const) {
      test(
        `${old.commit}: a unique field of the ${from} Worker holds in the ${to} one`,
        { skip },
        async () => {
          const state = mkdtempSync(join(old.folder, "state-"));
          const ada = { email: "ada@shop.example", declared: true };
          {
            await using first = await startWorkers([worker(from)], state);
            assert.equal(await call(first, "Register", { ...ada, key: "ada" }), "ok");
          }
          await using second = await startWorkers([worker(to)], state);
          // Before the declaration is used, so that only what is stored can refuse the row.
          assert.equal(
            await call(second, "Register", { ...ada, key: "twin", declared: false }),
            "already_exists",
          );
          assert.equal(await call(second, "Register", { ...ada, key: "twin" }), "already_exists");
          assert.equal(
            await call(second, "Register", { ...ada, key: "bob", email: "bob@shop.example" }),
            "ok",
          );
        },
      );
    }
  }

  // Only the last release must run beside the current code.
  if (old.commit !== LAST_RELEASE) continue;
  for (const [from, to] of [["old", "new"], ["new", "old"]] as const) {
    test(
      `${old.commit}: the ${from} Worker sends to the queue of the ${to} one, and uses its Durable Objects`,
      { skip },
      async () => {
        await using workers = await startWorkers([
          {
            ...worker(from, { MUON_KV: "cloudflare:SHARED" }),
            env: { MUON_QUEUE_OTHER: { type: "queue", name: "other" }, SHARED: objectsOf("other") },
          },
          { ...worker(to), name: "other", ...queues("other") },
        ]);
        await call(workers, "Publish", "news");
        await workers.printed(new RegExp(`${to} got news 7`));
        await call(workers, "Write");
        assert.deepEqual((await call(workers, "Read")).orders, ["row3", "row2"]);
        if (from === "new") assert.deepEqual(await call(workers, "SecondRow"), ["row2"]);
        const [valid, revoked] = await call(workers, "Tokens");
        await call(workers, "Revoke", revoked);
        await until(async () => await call(workers, "Verify", revoked) === "unauthenticated", {
          what: "the revocation",
        });
        assert.equal(await call(workers, "Verify", valid), "ada");
        await call(workers, "Schedule", 100);
        await workers.printed(/got outbox 7/);
      },
    );
  }
}

for (const { old } of bundled.filter(({ old }) => releasesSince("1fa12b9b").includes(old.commit))) {
  const { skip } = old;
  const checkouts = { old: old.folder, new: ROOT };
  const BOOKS = { atlas: ["maps", "ü"], bible: [], codex: ["maps", "maps"] };
  const newState = () => mkdtempSync(join(old.folder, "state-"));
  const start = async (age, state, more = {}) => {
    const contents = age === "old" && await bundleOf(old, ADMIN_WORKER);
    const variables = { MUON_ADMIN_SECRET: ADMIN_SECRET, ...more };
    return await startWorkers([workerOf(age, { contents, variables, main: ADMIN_WORKER })], state);
  };

  if (old.commit === "1fa12b9b") {
    test(`${old.commit}: the new Worker takes the runs of a removed workflow`, {
      skip,
    }, async () => {
      const [state, file] = [newState(), join(newState(), "backup.jsonl")];
      const due = { key: "muon.flow/due/shop/gone/0000000000000001/a", value: new Uint8Array(), revision: 1 };
      await writeBackup(file, { entries: () => [due], revision: () => 1 }, {
        store: "",
        time: 0,
        progress() {},
      });
      {
        await using first = await start("old", state);
        const { output } = await runStore(old.folder, first, ["restore", file]);
        assert.match(output, /does not have the workflow shop\/gone/);
      }
      await using second = await start("new", state);
      for (const args of [["restore", file], ["backup", file]]) {
        const { code, output } = await runStore(ROOT, second, args);
        assert.equal(code, 0, output);
      }
      await second.printed(/a restore has ended[^]*a backup or a copy reads/);
    });
  }

  for (const [from, to] of [["old", "new"], ["new", "old"]] as const) {
    test(`${old.commit}: the ${to} Worker goes on with the dates and the list index of the ${from} one`, {
      skip,
    }, async () => {
      const state = newState();
      {
        await using first = await start(from, state);
        await call(first, "Tag", BOOKS);
        assert.deepEqual(await call(first, "Tagged", "maps"), ["codex 2", "atlas 0"]);
      }
      await using second = await start(to, state);
      await call(second, "Tag", { atlas: ["ü"], bible: ["maps", "ü"] });
      assert.deepEqual(await call(second, "Tagged", "maps"), ["codex 2", "bible 1"]);
      assert.deepEqual(await call(second, "Tagged", "ü"), ["bible 1", "atlas 0"]);
    });

    test(`${old.commit}: the ${to} Worker and command complete a restore that the ${from} ones have left`, {
      skip,
    }, async () => {
      const [state, file] = [newState(), join(newState(), "backup.jsonl")];
      {
        await using source = await start(from, newState());
        await call(source, "Tag", BOOKS);
        const backup = await runStore(checkouts[from], source, ["backup", file]);
        assert.equal(backup.code, 0, backup.output);
      }
      {
        await using first = await start(from, state, { INTERRUPTS: "true" });
        const { output } = await runStore(checkouts[from], first, ["restore", file]);
        assert.match(output, /until a restore has ended/);
      }
      await using second = await start(to, state);
      assert.equal(await call(second, "Tagged", "maps"), "unavailable");
      // Without --replace, only the restore whose id the mark has may write to a store with entries.
      const repeated = await runStore(checkouts[to], second, ["restore", file]);
      assert.equal(repeated.code, 0, repeated.output);
      assert.deepEqual(await call(second, "Tagged", "maps"), ["codex 2", "atlas 0"]);
    });

    if (!releasesSince("fca51196").includes(old.commit)) continue;
    test(
      `${old.commit}: the ${to} command reads the record of the ${from} one's restore, whose file has changed`,
      {
        skip,
      },
      async () => {
        const file = join(newState(), "backup.jsonl");
        const writeFile = (...keys) => {
          const entries = keys.map((key) => ({ key, value: new Uint8Array([49]), revision: 1 }));
          return writeBackup(file, { entries: () => entries, revision: () => 1 }, {
            store: "",
            time: 0,
            progress() {},
          });
        };
        const state = newState();
        await writeFile("notes/kept", "notes/lost");
        {
          await using first = await start(from, state, { INTERRUPTS: "true" });
          const { output } = await runStore(checkouts[from], first, ["restore", file]);
          assert.match(output, /until a restore has ended/);
        }
        // With other keys, only the entry muon.probe/restore shows that this is the same restore, and what it has written.
        await writeFile("notes/added", "notes/kept");
        await using second = await start(to, state);
        const repeated = await runStore(checkouts[to], second, ["restore", file]);
        assert.equal(repeated.code, 0, repeated.output);
        const result = join(newState(), "result.jsonl");
        await runStore(checkouts[to], second, ["backup", result]);
        assert.deepEqual(readFileSync(result, "utf8").match(/notes\/\w+/g), ["notes/added", "notes/kept"]);
      },
    );
  }
}
