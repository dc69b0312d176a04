/** What a repeat gets, for each way in which the first call can end. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { MuonError } from "../../mod.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";
import { twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { once } from "../mod.ts";

const ONCE = { interceptors: [once({ compare: () => "anyone" })] };

/** Sends an input twice with the same key, and returns both statuses. */
async function twice({ shop }, input) {
  const send = () => statusOf(shop.run(input, { idempotencyKey: input, retries: 0 }));
  return [await send(), await send()];
}

test("a status that leaves the effect open aborts a repeat, and any other status is repeated", async () => {
  await using w = await twoNodes(ONCE, (status) => Promise.reject(new MuonError(status, "no")));
  const open = [
    "canceled",
    "unknown",
    "deadline_exceeded",
    "resource_exhausted",
    "internal",
    "unavailable",
    "data_loss",
  ];
  const results = ["invalid_argument", "not_found", "permission_denied", "failed_precondition"];
  for (const status of open) assert.deepEqual(await twice(w, status), [status, "aborted"]);
  for (const status of results) assert.deepEqual(await twice(w, status), [status, status]);
  assert.deepEqual(w.runs, [...open, ...results]);
  await assert.rejects(w.shop.run("data_loss", { idempotencyKey: "data_loss" }), /failed with data_loss/);
});

test("a key stays used if only an inner call or a part of muon has done nothing", async () => {
  await using w = await twoNodes({ ...ONCE, input: z.string() }, (input, ctx) => {
    if (input === "inner input") return ctx.call("shop", "Shop.Run", 1);
    if (input === "inner refusal") return ctx.call("shop", "Shop.Other", "shop", { retries: 0 });
    throw new MuonError("unavailable", "closed", { id: input, notProcessed: true });
  });
  for (const input of ["muon.kv", "inner input", "inner refusal"]) await twice(w, input);
  assert.deepEqual(w.runs, ["muon.kv", "inner input", "inner refusal", "shop"]);
});

test("a repeated error has the handler's headers and trailers", async () => {
  await using w = await twoNodes(ONCE, (_, ctx) => {
    ctx.setHeader({ "set-cookie": "a=1" });
    ctx.setTrailer({ cost: "3" });
    throw new MuonError("not_found", "no tea");
  });
  await twice(w, "tea");
  const { detail, header, trailer } = await w.shop.run("tea", { idempotencyKey: "tea" }).catch((error) =>
    error
  );
  assert.deepEqual([detail, header.get("set-cookie"), trailer.get("cost")], ["no tea", "a=1", "3"]);
  assert.equal(w.runs.length, 1);
});

test("a header of an interceptor that the handler has replaced is repeated whole", async () => {
  const outer = (next) => (call) => {
    call.context.setHeader({ columns: "a" });
    return next(call);
  };
  await using w = await twoNodes(
    { interceptors: [outer, once({ compare: () => "anyone" })] },
    (_, ctx) => ctx.setHeader({ columns: "a\tb" }),
  );
  const columns = async () => (await w.shop.run(1, { idempotencyKey: "k" }).header).get("columns");
  assert.deepEqual([await columns(), await columns()], ["a\tb", "a\tb"]);
});

test("an idempotent method runs again only if its response could not be kept", async () => {
  const options = { interceptors: [once({ compare: () => "anyone", maxBytes: 1_000 })], idempotent: true };
  await using w = await twoNodes(options, (input) => input === "large" ? "a".repeat(1_000) : "a");
  for (const input of ["small", "large"]) assert.deepEqual(await twice(w, input), ["ok", "ok"]);
  assert.deepEqual(w.runs, ["small", "large", "large"]);
});

test("the error for a response that was not kept has none of its headers or trailers", async () => {
  await using w = await twoNodes(
    { interceptors: [once({ compare: () => "anyone", maxBytes: 1 })] },
    (_, ctx) => {
      ctx.setHeader({ location: "/1" });
      ctx.setTrailer({ cost: "3" });
    },
  );
  assert.deepEqual(await twice(w, "tea"), ["ok", "already_exists"]);
  const { header, trailer } = await w.shop.run("tea", { idempotencyKey: "tea" }).catch((error) => error);
  assert.deepEqual([header.toJSON(), trailer.toJSON()], [{ "idempotent-replayed": "true" }, {}]);
});

test("a failure is kept, however small maxBytes is", async () => {
  await using w = await twoNodes(
    { interceptors: [once({ compare: () => "anyone", maxBytes: 1 })] },
    () => Promise.reject(new Error()),
  );
  assert.deepEqual(await twice(w, "tea"), ["internal", "aborted"]);
});

test("a handler whose output cannot be encoded does not run again", async () => {
  await using w = await twoNodes(ONCE, () => ({ callback() {} }));
  assert.equal((await twice(w, "tea"))[1], "already_exists");
  assert.deepEqual(w.runs, ["tea"]);
});

test("an output may be nested deeper than the default limit of calls", async () => {
  const deep = JSON.parse("[".repeat(500) + "]".repeat(500));
  const flatten = (next) => async (call) => JSON.stringify(await next(call));
  await using w = await twoNodes({ interceptors: [flatten, once({ compare: () => "anyone" })] }, () => deep);
  assert.deepEqual(await twice(w, "tea"), ["ok", "ok"]);
});
