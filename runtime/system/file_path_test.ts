// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { folderToCreate } from "./file_path.ts";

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
