/** The service `muon.db` and the command `muon store` of eefecb9, the last release without `unique`, `has` and `offset`. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { connect, SILENT } from "../../mod.ts";
import { table } from "../../os/mod.ts";
import { main } from "../../toolkit/cli/main.ts";
import { release } from "../support/releases.ts";
import { withStore } from "../support/stores.ts";

const old = release("eefecb9");
const load = (path) => import(pathToFileURL(join(old.folder, path)).href);
const User = z.object({ email: z.string(), tags: z.array(z.string()) });
const users = table("users", User, { unique: ["email"] });
const ann = { email: "a", tags: [] };

test("an earlier muon.db ignores none of them", { skip: old.skip }, async () => {
  const [{ createService }, { serveOs }] = [await load("mod.ts"), await load("os/services.ts")];
  const options = {
    registry: "file",
    registryAddress: join(old.folder, "nodes"),
    broker: "memory",
    log: SILENT,
  };
  await using os = serveOs(
    createService({ ...options, address: "127.0.0.1:0", settings: { kv: "memory:" } }),
    ["db"],
  );
  await os.start();
  await using mesh = await connect({ ...options, settings: { kv: "memory:", db: "muon:" } });
  const rows = mesh.use(users);
  const refusal = { status: "unimplemented", message: /Update "muon os" first/ };
  await assert.rejects(rows.set("1", ann), refusal);
  await assert.rejects(rows.count({ where: { tags: { has: "tea" } } }), refusal);
  await assert.rejects(Array.fromAsync(rows.find({ offset: 1 })), refusal);
  assert.deepEqual(await Array.fromAsync(rows.find({ where: { email: "a" } })), []);
});

test("an earlier release restores the rows of a backup with unique fields", { skip: old.skip }, async () => {
  const [from, to] = ["from.db", "to.db"].map((name) => `sqlite:${join(old.folder, name)}`);
  const io = { out() {}, err: assert.fail, signal: new AbortController().signal };
  const words = (
    action,
    url,
  ) => ["store", action, join(old.folder, "backup"), url, "--registry=memory", "--broker=memory"];
  await using source = await connect(withStore({ kv: from }));
  await source.use(users).set("1", ann);
  await main(words("backup", from), io);
  await (await load("toolkit/cli/main.ts")).main(words("restore", to), io);
  await using target = await connect(withStore({ kv: to }));
  await assert.rejects(target.use(users).set("2", ann), { status: "already_exists" });
});
