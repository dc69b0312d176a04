/** Under load, nodes of the last release are killed, and current nodes finish all that they have begun. */
// test: once
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { connect, type Mesh, SILENT } from "../../mod.ts";
import { workflows } from "../../os/mod.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import type { Shop } from "../fixtures/releases/shop.ts";
import { type Spawned, spawnOn } from "../support/processes.ts";
import { lastRelease } from "../support/releases.ts";
import { directory } from "../support/sqlite_brokers.ts";

type Engine = "sqlite" | "postgres";
type Row = Record<string, string | number>;

const SHOP = "tests/fixtures/releases/shop.ts";
const KEYS = ["ada", "bob", "eve"];

/** The shop's database, and the variables with which a node also uses its engine as broker and store. */
async function databaseOf(engine: Engine, folder: string, stack: AsyncDisposableStack) {
  let query: (text: string) => Promise<Row[]>;
  let variables: Record<string, string>;
  if (engine === "sqlite") {
    variables = { DATABASE: join(folder, "shop.db") };
    const sql = stack.adopt(new DatabaseSync(variables.DATABASE!), (sql) => sql.close());
    sql.exec("PRAGMA busy_timeout = 60000; PRAGMA journal_mode = WAL");
    query = (text) => Promise.resolve(sql.prepare(text).all() as Row[]);
  } else {
    const { url } = stack.use(await startServer("postgres"));
    variables = { DATABASE: url, MUON_BROKER: url, MUON_KV: url };
    const sql = stack.adopt(postgres(url, { max: 1 }), (sql) => sql.end());
    query = async (text) => [...await sql.unsafe(text)];
  }
  const position = `position ${engine === "sqlite" ? "INTEGER" : "serial"} PRIMARY KEY`;
  await query("CREATE TABLE orders (key text, number int, node text, PRIMARY KEY (key, number))");
  await query(`CREATE TABLE shipments (${position}, key text, number int, node text)`);
  await query("CREATE TABLE effects (run text, step text, key text, node text)");
  return { query, variables };
}

/** Places the orders of each key one after the other, and starts runs, until it is stopped. All calls can be repeated. */
function steadyLoad(mesh: Mesh) {
  const shop = mesh.client<Shop>("shop");
  const { fulfil } = workflows<Shop>(mesh, "shop");
  let isOver = false;
  const repeat = async (pause: number, call: (number: number) => Promise<unknown>): Promise<number> => {
    let count = 0;
    for (; !isOver; count++) {
      await until(() => call(count).then(() => true), { despiteErrors: true });
      await sleep(pause);
    }
    return count;
  };
  const counts = Promise.all([
    repeat(250, (amount) => fulfil(`run-${amount}`).start({ amount })),
    ...KEYS.map((key) => repeat(40, (number) => shop.place({ key, number }))),
  ]);
  counts.catch(() => {}); // `stop` reports it.
  return {
    async stop() {
      isOver = true;
      const [runs, ...orders] = await counts;
      return { runs, orders };
    },
  };
}

const old = lastRelease();

async function rollOut(engine: Engine): Promise<void> {
  cpSync(join(ROOT, SHOP), join(old.folder, SHOP));
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(directory());
  const { query, variables } = await databaseOf(engine, path, stack);
  const registryAddress = join(path, "registry");
  const home = { TMPDIR: path, XDG_STATE_HOME: path, XDG_RUNTIME_DIR: path };
  const programs: Spawned[] = [];
  const state = (): string => programs.map(({ stderr }) => stderr).join("\n");
  const start = async (name: string, cwd: string): Promise<Spawned> => {
    const own = { NODE: name, MUON_SERVER_ADDRESS: "127.0.0.1:0" };
    const env = { ...home, ...variables, ...own, MUON_REGISTRY_ADDRESS: registryAddress };
    const node = stack.use(spawnOn(currentRuntime(), join(cwd, SHOP), { cwd, env }));
    programs.push(node);
    await node.ready(/muon: shop/);
    return node;
  };
  const count = async (rows: string): Promise<number> =>
    Number((await query(`SELECT count(*) AS count FROM ${rows}`))[0]!.count);
  const grows = async (rows: string, by: number): Promise<void> => {
    const wanted = await count(rows) + by;
    await until(async () => await count(rows) >= wanted, { what: `${by} more of ${rows}`, state });
  };

  const nodes: Spawned[] = [];
  for (const at of [0, 1, 2]) nodes.push(await start(`before-${at}`, old.folder));
  const mesh = stack.use(
    await connect({
      registryAddress,
      broker: "memory",
      selector: "roundrobin",
      environment: false,
      log: SILENT,
    }),
  );
  const flows = workflows<Shop>(mesh, "shop");
  const load = steadyLoad(mesh);
  stack.defer(async () => void await load.stop().catch(() => {}));
  const worksWith = (name: string) =>
    Promise.all([
      grows(`orders WHERE node = '${name}'`, 10),
      grows("shipments", 30),
      grows("effects WHERE step = 'send'", 2),
    ]);

  await worksWith("before-2");
  for (const [at, node] of nodes.entries()) {
    await node.stop("SIGKILL");
    await start(`after-${at}`, ROOT);
    await worksWith(`after-${at}`);
  }
  const { runs, orders } = await load.stop();

  const amounts = new Map<string, number>();
  for (let amount = 0; amount < runs; amount++) amounts.set(`run-${amount}`, amount);
  for (const [id, amount] of amounts) {
    assert.equal(await flows.fulfil(id).result({ timeout: realLimit(60_000) }), 2 * amount + 1, id);
  }
  // A step may be repeated with its key. A second key would be a second run, and a further name an undo.
  const effects = await query("SELECT DISTINCT run, step, key FROM effects");
  assert.deepEqual(
    effects.map(({ run, step }) => `${run} ${step}`).sort(),
    [...amounts.keys()].flatMap((id) => [`${id} charge`, `${id}-parcel wrap`, `${id} send`]).sort(),
  );

  await until(async () => await count("shipments") >= await count("orders"), { what: "all events", state });
  for (const [at, key] of KEYS.entries()) {
    const numbersIn = async (table: string, order: string) =>
      (await query(`SELECT number FROM ${table} WHERE key = '${key}' ORDER BY ${order}`)).map((row) =>
        row.number
      );
    const placed = Array.from({ length: orders[at]! }, (_, number) => number);
    assert.deepEqual(await numbersIn("orders", "number"), placed, `the orders of ${key}`);
    assert.deepEqual(await numbersIn("shipments", "position"), placed, `the events of ${key}`);
  }
  await until(async () => await count("muon_outbox WHERE topic = 'placed'") === 0, { state });
}

for (const engine of ["sqlite", "postgres"] as const) {
  const options = {
    skip: old.skip || (engine === "postgres" && without(engine)),
    timeout: realLimit(600_000),
  };
  test(
    `on ${engine}, three nodes are replaced one at a time, and lose no event and no run`,
    options,
    () => rollOut(engine),
  );
}
