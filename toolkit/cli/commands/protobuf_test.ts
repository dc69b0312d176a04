/** `muon gen` and `muon proto`, with the real buf. */
// test: slow, on bun
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/run_muon.ts";
import { ROOT } from "../../../tools/runtimes.ts";

const FIXTURES = join(ROOT, "tests", "fixtures");
/** On a busy machine, Node takes longer to load a file than the command waits by default. */
const PATIENT = `--timeout=${realLimit(120_000)}ms`;
const scratch = mkdtempSync(join(tmpdir(), "muon-gen-"));
const newFolder = () => mkdtempSync(join(scratch, "case-"));
const read = (...path: string[]) => readFileSync(join(...path), "utf8");
after(() => rmSync(scratch, { recursive: true, force: true }));

test("muon gen writes the generated files that the other tests import", async () => {
  const out = newFolder();
  const { code, text } = await runMuon(["gen", join(FIXTURES, "proto"), "--out", out]);
  assert.equal(code, 0, text);
  const names = readdirSync(out).sort();
  assert.ok(names.includes("shop_muon.ts") && names.includes("shop_pb.ts"));
  assert.deepEqual(text.trim().split("\n"), names.map((name) => join(out, name)));
  for (const name of names) {
    assert.equal(read(out, name), read(FIXTURES, "proto", name), "run: muon gen tests/fixtures/proto");
  }
});

test("muon gen reports an error with its file and line, and writes nothing", async () => {
  const folder = newFolder();
  writeFileSync(join(folder, "bad.proto"), 'syntax = "proto3";\nmessage A { Missing b = 1; }\n');
  const { code, text } = await runMuon(["gen", folder]);
  assert.match(text, /bad\.proto:2:13.*Missing/);
  assert.deepEqual([code, readdirSync(folder)], [1, ["bad.proto"]]);
});

test("muon proto prints the .proto file of a service", async () => {
  assert.deepEqual(await runMuon(["proto", join(FIXTURES, "ledger.ts"), PATIENT]), {
    code: 0,
    text: read(FIXTURES, "ledger.proto"),
  });
});

test("muon proto --against reports a breaking change, and keeps the old file", async () => {
  const old = join(newFolder(), "old.proto");
  const before = read(FIXTURES, "ledger.proto").replace("double amount", "string amount").replace(
    /bool is_paid.*/,
    "",
  );
  writeFileSync(old, before);
  const { code, text } = await runMuon([
    "proto",
    join(FIXTURES, "ledger.ts"),
    PATIENT,
    "--against",
    old,
    "--out",
    old,
  ]);
  assert.match(text, /^✗ .*"amount".* from "string" to "double"\.\n +→ .+\n$/);
  assert.deepEqual([code, read(old)], [1, before]);
});
