/** A watch that begins while its store is still being opened. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, MuonError } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { unreachable } from "../../tests/support/fakes/played_store.ts";
import { withStore } from "../../tests/support/stores.ts";
import { kv } from "../mod.ts";

const notes = kv("notes", z.string());
const plugins = [definePlugin({ kind: "kv", name: "away", create: unreachable })];
const options = { ...withStore({ kv: "away:" }), plugins };

test("it ends without an error if its mesh closes", async () => {
  const mesh = await connect(options);
  const changes = Array.fromAsync(mesh.use(notes).watch("a"));
  await mesh[Symbol.asyncDispose]();
  assert.deepEqual(await changes, []);
});

test("it fails if the store cannot be opened", async () => {
  await using mesh = await connect(options);
  await assert.rejects(Array.fromAsync(mesh.use(notes).watch("a")), { status: "unavailable" });
});

test("it fails if its mesh was closed before it began", async () => {
  const mesh = await connect(options);
  const bucket = mesh.use(notes);
  await mesh[Symbol.asyncDispose]();
  await assert.rejects(Array.fromAsync(bucket.watch("a")), MuonError);
});
