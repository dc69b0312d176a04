import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parseConfig } from "../../../runtime/config/config_formats.ts";
import { savedForms } from "../../../tests/support/saved_forms.ts";
import { projectNamespace, readProjectFileValue } from "./project.ts";

async function project(content) {
  const folder = await mkdtemp(join(tmpdir(), "muon-project-"));
  const path = join(folder, "muon.json");
  await writeFile(path, content);
  return { folder, path, [Symbol.asyncDispose]: () => rm(folder, { recursive: true }) };
}

test("muon.json may have a byte order mark and any line endings", async () => {
  for (const [form, bytes] of savedForms('{\n"namespace": "shop",\n"dev": { "files": ["café.ts"] }\n}\n')) {
    await using saved = await project(bytes);
    assert.equal(await projectNamespace(saved.folder), "shop", form);
    assert.deepEqual(await readProjectFileValue(saved.path, "dev"), { files: ["café.ts"] }, form);
  }
});

test("a malformed muon.json gives the error of a config file", async () => {
  for (
    const bytes of [
      Buffer.from('{\n"namespace": "shop",\n}'),
      Buffer.from('\ufeff// ours\n{ "namespace": "shop" }', "utf16le"),
      Buffer.from("{ namespace: 'shop' }"),
      Buffer.from("{ “namespace”: “shop” }"),
      Buffer.from('{ "namespace": "café" }', "latin1"),
      Buffer.from('{ "registry": "memory", }'),
    ]
  ) {
    await using saved = await project(bytes);
    const { path } = saved;
    const { name, message } = await parseConfig(bytes, { path, what: path }).catch((error) => error);
    await assert.rejects(projectNamespace(saved.folder), { name, message }, String(bytes));
  }
});
