/** `muon check FILE`, which starts the file with `--describe`. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service, SILENT, topic } from "../../../mod.ts";
import { kv, table } from "../../../os/mod.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { spawnOn } from "../../../tests/support/processes.ts";
import { currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { runMuon } from "../../../tests/support/run_muon.ts";

@Service("shop.notes", { version: "1.0.0" })
class Notes {
  @Method({
    input: z.object({ text: z.string() }),
    output: z.object({ id: z.string() }),
    http: "POST /notes",
  })
  add(_: { text: string }) {
    return { id: "1" };
  }
}

const NEW = `
import { z } from "zod";
import { Method, run, Service } from "../../mod.ts";

@Service("shop.notes", { version: "2.0.0" })
class Notes {
  @Method({ input: z.object({ text: z.string(), tag: z.string() }), output: z.object({ id: z.string() }), http: "POST /note" })
  add(_: { text: string; tag: string }) {
    return { id: "1" };
  }
}
console.log("a line of the program's own");
await run(Notes);
`;

test("a file is compared with the running versions of its services", async () => {
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  const options = { registry: "file", registryAddress: join(folder, "registry"), broker: "memory" } as const;
  const service = createService({ ...options, log: SILENT }).handle(Notes);
  try {
    await service.start();
    const check = (file: string) =>
      runMuon(["check", join(folder, file), `--timeout=${realLimit(120_000)}ms`], { code: options });
    await writeFile(join(folder, "notes.ts"), NEW);
    const { text, code } = await check("notes.ts");
    assert.equal(code, 1, text);
    assert.match(text, /✗ shop\.notes 1\.0\.0 → 2\.0\.0/);
    assert.match(text, /Notes\.Add input\.tag is a new required field/);
    assert.match(text, /Notes\.Add http was POST \/notes, and is POST \/note now/);

    await writeFile(join(folder, "same.ts"), NEW.replace("tag: z.string()", "").replace('/note"', '/notes"'));
    const same = await check("same.ts");
    assert.equal(same.code, 0);
    assert.match(
      same.text,
      /^✓ shop\.notes 1\.0\.0 → 2\.0\.0: breaks no caller\n$/,
    );

    await writeFile(join(folder, "muon.json"), `{ "dev": { "files": ["same.ts", "note*.ts"] } }`);
    await using all = spawnOn(currentRuntime(), join(ROOT, "toolkit", "cli", "muon.ts"), {
      args: ["check", `--timeout=${realLimit(120_000)}ms`, `--registry=file://${options.registryAddress}`],
      cwd: folder,
    });
    assert.equal(await all.exited, 1, all.stderr);
    assert.match(all.stdout, /input\.tag is a new required field/);
  } finally {
    await service.stop();
    await rm(folder, { recursive: true });
  }
});

const NEW_BILLING = `
import { z } from "zod";
import { createService, topic } from "../../mod.ts";
import { kv, table } from "../../os/mod.ts";

const Due = z.object({ account: z.string(), currency: z.string() });
kv("plans", Due);
table("invoices", Due);
await createService({ name: "billing", version: "1.1.0" })
  .subscribe(topic("renewal.due", Due), () => {}, { queue: "renewals" })
  .run();
`;

test("events of subscribe() and buckets outside of uses are compared, and --accept passes what it names", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const options = { registry: "file", registryAddress: join(folder, "registry"), broker: "memory" } as const;
  const Due = z.object({ account: z.string() });
  kv("plans", Due);
  table("invoices", Due);
  await using service = createService({ ...options, name: "billing", version: "1.0.0", log: SILENT });
  await service.subscribe(topic("renewal.due", Due), () => {}, { queue: "billing", durable: false }).start();
  kv("of.one.customer", Due);
  const file = join(folder, "billing.ts");
  await writeFile(file, NEW_BILLING);
  const check = (accepted: string) =>
    runMuon(["check", file, `--timeout=${realLimit(120_000)}ms`, "--accept", accepted], { code: options });

  const { text, code } = await check("plans");
  assert.equal(code, 1, text);
  assert.deepEqual(text.trim().split(/\n */), [
    "✗ billing 1.0.0 → 1.1.0",
    "topic renewal.due: the queue billing is replaced by renewals, which does not get its waiting events",
    "topic renewal.due: event.currency is a new required field",
    "table invoices: value.currency is a new required field",
    "! bucket plans: value.currency is a new required field (accepted)",
    "→ keep the old subscription until muon events shows nothing in its queue or for later",
    "→ waiting events would become dead letters: let the schema take the old form too, with a default or a union",
    "→ reads of stored values would fail: let the schema take the old form too, with a default or a union",
    "→ once no such data is left, add --accept plans,renewal.due,invoices: docs/guides/versions.md#stored-data",
  ]);
  assert.equal((await check("plans,renewal.due,invoices")).code, 0);
});

const QUESTIONS = [
  ['@Method({ colour: "red" })', /member "rate": @Method has no option "colour"/],
  ['@Subscribe("changed")', /member "rate": .* either queue: "NAME" or everyNode: true/],
  ['@Subscribe("changed", { group: "a" })', /has no option "group".*\n.* either queue: "NAME"/],
  ["@Method({ interceptors: [cached({ ttl: 1_000 })] })", /cached.*\bby\b/],
  ["@Method({ interceptors: [once()] })", /once.*\bcompare\b/],
  ['@Workflow({ http: "POST /rates/:id" })', /perAccount/],
];

test("a class that leaves a choice open fails the check, and is not saved", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const file = join(folder, "rates.ts");
  for (const [decorator, expected] of QUESTIONS) {
    await writeFile(
      file,
      `import { Method, run, Service, Subscribe } from "../../mod.ts";
      import { cached, once, Workflow } from "../../os/mod.ts";
      @Service("rates") class Rates { ${decorator} rate() {} }
      await run(Rates);`,
    );
    const args = ["check", file, "--save", join(folder, "saved.json"), `--timeout=${realLimit(120_000)}ms`];
    const { text, code } = await runMuon(args, { code: { registry: "memory", broker: "memory" } });
    assert.equal(code, 1, text);
    assert.match(text, expected);
    assert.deepEqual(await readdir(folder), ["rates.ts"]);
  }
});

test("one file is not compared with the tables of the other services in its running process", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const options = { registry: "file", registryAddress: join(folder, "registry"), broker: "memory" } as const;
  @Service("shop.notes", { uses: [table("own.table", z.object({})), kv("own.bucket", z.int())] })
  class Before extends Notes {}
  @Service("shop.rates", { uses: [table("rates", z.object({}))] })
  class Rates extends Notes {}
  await using service = createService({ ...options, settings: { kv: "memory:" }, log: SILENT }).handle(Before)
    .handle(Rates);
  await service.start();
  await writeFile(join(folder, "notes.ts"), NEW);
  const { text } = await runMuon(["check", join(folder, "notes.ts"), `--timeout=${realLimit(120_000)}ms`], {
    code: options,
  });
  assert.deepEqual(text.match(/\S+(?= is no longer declared)/g), ["own.table", "own.bucket"]);
});

test("a changed bucket is reported once, under the service that uses it", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const files = ["main.ts", "worker.ts"].map((name) => join(folder, name));
  async function check(schema, flag) {
    const source = `import { z } from "zod";
      import { Method, run, Service } from "../../mod.ts";
      import { kv } from "../../os/mod.ts";
      kv("unlisted", ${schema});
      @Service("a") class A { @Method() get() {} }
      @Service("b", { uses: [kv("plans", ${schema})] }) class B { @Method() get() {} }
      await run([A, B]);`;
    for (const file of files) await writeFile(file, source);
    const args = ["check", ...files, flag, join(folder, "saved.json"), `--timeout=${realLimit(120_000)}ms`];
    return await runMuon(args, { code: { registry: "memory", broker: "memory" } });
  }
  await check("z.string()", "--save");
  const { text, code } = await check("z.int()", "--against");
  assert.equal(code, 1, text);
  assert.deepEqual(text.match(/[✓✗] \w+|bucket \w+/g), ["✗ a", "bucket unlisted", "✗ b", "bucket plans"]);
});

test("the problems of a start fail the check, and those of the code also fail it in CI", async () => {
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-check-"));
  try {
    const file = join(folder, "main.ts");
    await writeFile(
      file,
      `import { Method, run, Service, Subscribe } from "../../mod.ts";
@Service("shop") class Shop { @Subscribe("sold", { queue: "shop" }) sold() {} }
@Service("stock") class Stock { @Method({ timout: 1 }) get() {} }
await run([Shop, Stock], { address: "0.0.0.0:0" });`,
    );
    const check = (...flags) => runMuon(["check", file, `--timeout=${realLimit(120_000)}ms`, ...flags]);
    const { text, code } = await check();
    assert.equal(code, 1, text);
    assert.match(
      text,
      /main\.ts cannot start:\n +- Class Stock .*\n +- Will not listen .*\n +- .* needs a broker/,
    );
    assert.doesNotMatch((await check("--broker=sqlite:")).text, /needs a broker/);
    assert.match((await check("--save", join(folder, "a.json"))).text, /cannot start: Class Stock .*\n +→/);
  } finally {
    await rm(folder, { recursive: true });
  }
});
