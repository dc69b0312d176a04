/** `muon check FILE` replays the open runs of workflows on the file's code. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { createService, MuonError, Service, SILENT } from "../../../mod.ts";
import { Workflow, workflows } from "../../../os/mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { runMuon } from "../../../tests/support/run_muon.ts";

@Service("shop", { version: "1.0.0" })
class Shop {
  @Workflow({ input: z.string(), signals: { paid: z.string() } })
  async order(kind: string, flow) {
    if (kind === "broken") throw new TypeError("a typo");
    await flow.step("reserve", () => 1, {
      undo: () => Promise.reject(new Error("down")),
      retry: { attempts: 100 },
    });
    if (kind === "gift") await flow.step("wrap", () => 1);
    if (kind === "sold out") throw new MuonError("failed_precondition", "Sold out");
    if (kind !== "quick") await flow.wait("payment", "paid");
  }
}

/** Returns a release of the shop. Its steps leave a file behind if they run. */
function release({ before = "", reserve = "reserve", wrap = "wrap", method = "order", options = "" } = {}) {
  return `import { writeFileSync } from "node:fs";
import { z } from "zod";
import { MuonError, run, Service } from "../../mod.ts";
import { Workflow } from "../../os/mod.ts";
const work = () => writeFileSync(new URL("ran.txt", import.meta.url), "");
@Service("shop", { version: "1.1.0" })
class Shop {
  #names;
  constructor(names) { this.#names = names; }
  @Workflow({ input: z.string(), signals: { paid: z.string() }, ${options} })
  async ${method}(kind, flow) {
    ${before}
    await flow.step(this.#names.reserve, work, { undo: work });
    if (kind === "gift") await flow.step("${wrap}", work);
    if (kind === "sold out") throw new MuonError("failed_precondition", "Sold out");
    await flow.wait("payment", "paid");
  }
}
await run(new Shop({ reserve: "${reserve}" }));`;
}

/** Starts the shop, with a run for each id of `kinds`. */
async function openShop(kinds, timeout = 120_000) {
  const cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const code = { registry: "file", registryAddress: join(folder, "registry"), broker: "memory" } as const;
  const settings = { kv: `sqlite:${join(folder, "store.db")}` };
  const service = cleanup.use(createService({ ...code, settings, log: SILENT }));
  await service.handle(Shop).start();
  const { order } = workflows<Shop>(service, "shop");
  for (const [id, kind] of Object.entries(kinds)) await order(id).start(kind);
  for (const id of Object.keys(kinds)) {
    await until(async () => (await order(id).status()).state !== "running");
  }
  const file = join(folder, "shop.ts");
  return {
    folder,
    order,
    async check(source, ...flags) {
      await writeFile(file, source);
      return await runMuon(["check", file, `--timeout=${realLimit(timeout)}ms`, ...flags], { code });
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  };
}

test("a release that would block an open run fails, with the run's id and the reason", async () => {
  await using shop = await openShop({ a: "book", b: "book", c: "gift", d: "gift", e: "quick" });
  const changed = release({ wrap: "pack" });
  const { text, code } = await shop.check(changed);
  assert.equal(code, 1, text);
  assert.match(text, /✗ shop 1\.1\.0 workflow order: replayed 2 of 4 open runs/);
  assert.match(text, /the run "c" .* has the step "wrap", but the code asks for the step "pack".*1 more run/);

  const json = (await shop.check(changed, "--json")).text.replaceAll(/^\{"note".*/gm, "");
  const [finding, ...others] = JSON.parse(json);
  assert.deepEqual([finding.endpoint, finding.run, others], ["workflow order", { id: "c", version: 1 }, []]);
  assert.match(finding.what, /"wrap"/);

  const accepted = await shop.check(changed, "--accept", "order");
  assert.equal(accepted.code, 0, accepted.text);
  assert.match(accepted.text, /! .*the run "c" .*\(accepted\)/);

  const saved = join(shop.folder, "saved.json");
  for (const flag of ["--save", "--against"]) {
    const offline = await shop.check(changed, flag, saved);
    assert.deepEqual([offline.code, /replayed/.test(offline.text)], [0, false], offline.text);
  }
});

test("a release that fits passes, whatever its method prints, and no step runs", async () => {
  await using shop = await openShop({ a: "book", b: "broken", c: "sold out" });
  const before = `console.log("x".repeat(300_000)); process.stdout.write("no end of line");
    Promise.reject(new Error("awaited later"));`;
  const { text, code } = await shop.check(release({ before }));
  assert.equal(code, 0, text);
  assert.match(text, /✓ shop 1\.1\.0 workflow order: replayed 2 of 3 open runs\n +! .*blocked already.*"b"/);
  assert.doesNotMatch(text, /xxx/);
  assert.ok(!(await readdir(shop.folder)).includes("ran.txt"));
  assert.equal((await shop.order("a").status()).state, "waiting");
  assert.match((await shop.check(release({ reserve: "hold" }))).text, /cannot continue the run "c"/);
});

test("runs follow the option name, and a workflow that is gone names a run that it leaves", async () => {
  await using shop = await openShop({ a: "book" });
  const renamed = await shop.check(release({ method: "buy", options: 'name: "order"' }));
  assert.match(renamed.text, /✓ shop 1\.1\.0 workflow order: replayed 1 of 1 open run\n/);
  const gone = await shop.check(release({ method: "buy" }));
  assert.match(gone.text, /✗ shop 1\.1\.0 workflow order: .*\n +No code continues the run "a"/);
});

test("a method that ends its process, or never returns, fails the check with its run", async () => {
  await using shop = await openShop({ a: "book", b: "gift", c: "sold out" }, 15_000);
  for (const [statement, reason] of [["process.exit(0);", /has ended/], ["for (;;);", /loop/]] as const) {
    const { text, code } = await shop.check(release({ before: `if (kind === "gift") ${statement}` }));
    assert.equal(code, 1, text);
    assert.match(text.split("\n").find((line) => line.includes('the run "b"'))!, reason);
  }
});

test("among more runs than the limit, a rare kind is replayed, and the limit is reported", async () => {
  const books = Array.from({ length: 1_100 }, (_, index) => [`book-${index}`, "book"]);
  await using shop = await openShop({ ...Object.fromEntries(books), rare: "sold out" });
  const { text, code } = await shop.check(release({ before: 'if (kind === "sold out") return;' }));
  assert.equal(code, 1, text);
  assert.match(text, /replayed 2 of 1101 open runs\n.*the run "rare"/);
  assert.match(text, /! .*limit.* 101 runs were not read/);
});
