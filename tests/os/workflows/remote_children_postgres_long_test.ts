/**
 * Parents and their children run in two services, each with its own PostgreSQL database and two nodes. Runs restart, fail
 * and are canceled, while nodes are killed and frozen.
 */
// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { connect, SILENT, system } from "../../../mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";
import { checkFamily, driveFamily, planFamily, RECORDS, StoredFamilies } from "./families.ts";

const NODES = [["shop", "deno"], ["shop", "bun"], ["shipping", "node"], ["shipping", "bun"]];
const FAMILIES_PER_FAULT = 20;
/** The database itself lists the writes of run records, because a node may be killed right after its commit. */
const AUDIT = `
CREATE TABLE public.writes(number bigserial, key text, value bytea, time timestamptz DEFAULT clock_timestamp());
CREATE FUNCTION public.note_write() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN INSERT INTO public.writes(key, value) VALUES (NEW.key, NEW.value); RETURN NULL; END $$;
CREATE TRIGGER note_write AFTER INSERT OR UPDATE ON muon_kv FOR EACH ROW
  WHEN (starts_with(NEW.key, '${RECORDS}')) EXECUTE FUNCTION public.note_write()`;

test("no child starts twice or is left behind, and no parent waits for good", {
  skip: without("postgres"),
  timeout: realLimit(600_000),
}, async () => {
  await using stack = new AsyncDisposableStack();
  const machine = await system();
  const folder = mkdtempSync(join(tmpdir(), "muon-families-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  const server = stack.use(await startServer("postgres"));
  const urlOf = (database) => server.url.replace(/postgres$/, database);
  const [admin, ...databases] = ["postgres", "shop", "shipping"].map((name) =>
    stack.adopt(postgres(urlOf(name), { max: 1 }), (sql) => sql.end())
  );
  for (const name of ["shop", "shipping"]) await admin.unsafe(`CREATE DATABASE ${name}`);

  const [registryAddress, NOTES] = [join(folder, "registry"), join(folder, "notes")];
  const start = ([SERVICE, runtime]) =>
    spawnOn(runtime, "tests/os/workflows/family_node.ts", {
      args: [
        "--kv",
        urlOf(SERVICE),
        "--broker=memory",
        "--registry=file",
        "--registry_address",
        registryAddress,
      ],
      env: { SERVICE, NOTES },
    });
  const nodes = NODES.map(start);
  stack.defer(() => Promise.all(nodes.map((node) => node.stop("SIGKILL"))));
  const allReady = () =>
    Promise.all(nodes.map((node, at) => node.ready(new RegExp(`muon: ${NODES[at][0]}`))));
  await allReady();
  for (const sql of databases) {
    await until(async () => (await sql`SELECT to_regclass('muon_kv') AS kv`)[0].kv !== null);
    await sql.unsafe(AUDIT);
  }
  const mesh = stack.use(await connect({ registry: "file", registryAddress, broker: "memory", log: SILENT }));

  const kill = (...victims) => () =>
    Promise.all(victims.map(async (at) => {
      assert.equal(await Promise.race([nodes[at].exited, sleep(0, "running")]), "running", nodes[at].stderr);
      await nodes[at].stop("SIGKILL");
      nodes[at] = start(NODES[at]);
    }));
  const freeze = (at) => async () => {
    nodes[at].signal("SIGSTOP");
    await sleep(3_000);
    nodes[at].signal("SIGCONT");
  };
  const faults = [
    kill(0),
    kill(2),
    freeze(1),
    kill(2, 3),
    kill(1),
    freeze(3),
    kill(0, 1),
    kill(3),
    kill(1, 3),
  ];
  const plans = [];
  for (const fault of faults) {
    const families = Array.from({ length: FAMILIES_PER_FAULT }, async () => {
      const plan = planFamily(machine, `${plans.length}`, { generations: 2 });
      plans.push(plan);
      await sleep(1_500 * Math.random());
      await driveFamily(mesh, machine, plan);
    });
    await Promise.all([...families, sleep(700 + 800 * Math.random()).then(fault)]);
    await allReady();
  }

  let stored;
  const haveAllEnded = async () => {
    await sleep(500);
    // Read all writes each time, because those of different keys may be committed out of order.
    stored = new StoredFamilies();
    for (const sql of databases) {
      for (const { key, value, time } of await sql`SELECT * FROM writes ORDER BY number`) {
        stored.add({ key, value: value ?? undefined, time: time.getTime() });
      }
    }
    return stored.unended().length === 0;
  };
  // The limit is too short for the check that repairs a lost notice.
  await until(haveAllEnded, {
    what: "all runs to end",
    state: () => stored.unended().join("\n"),
    limit: 120_000,
  });

  const notes = readFileSync(NOTES, "utf8").trimEnd().split("\n").map((line) => JSON.parse(line));
  for (const plan of plans) checkFamily(plan, stored, notes);
  const repeats = notes.length - new Set(notes.map(({ key }) => key)).size;
  const records = [...stored.members.values()].map(({ record }) => record);
  console.log(
    `${plans.length} parents, ${records.length - plans.length} children, ${repeats} repeated attempts`,
  );
  assert.ok(records.some(({ byParent }) => byParent), "No parent has canceled a child");
});
