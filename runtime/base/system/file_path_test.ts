// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { folderToCreate, withoutSlashBeforeDrive } from "./file_path.ts";

test("the folder of a file is found in the paths of every system", () => {
  const folders = {
    "kv.db": ".",
    "/kv.db": ".",
    "C:\\kv.db": ".",
    "data/kv.db": "data",
    "C:\\data\\shop\\kv.db": "C:\\data\\shop",
    "C:\\data/muon/kv.db": "C:\\data/muon",
  };
  for (const [path, folder] of Object.entries(folders)) assert.equal(folderToCreate(path), folder);
});

test("only a drive loses the slash of its URL", () => {
  assert.equal(withoutSlashBeforeDrive("/C:/data/kv.db"), "C:/data/kv.db");
  for (const address of ["/c/kv.db", "/data/c:/kv.db", "c:6379"]) {
    assert.equal(withoutSlashBeforeDrive(address), address);
  }
});
