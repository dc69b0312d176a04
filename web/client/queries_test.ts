/** tests/platforms/tanstack_long_test.ts has the real TanStack Query. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { aborted, start } from "../../tests/fixtures/tanstack/articles.ts";
import { createQueries } from "./queries.ts";

test("keys are JSON, and differ for each input and kind of query", () => {
  const { list } = createQueries(["articles", "ada"], {});
  const inputs = [undefined, null, 1, 1n, "1", new Date(0), new Date(0).toJSON(), Uint8Array.of(1), Symbol()];
  const keys = inputs.map((input) => list.queryOptions(input).queryKey);
  keys.push(list.infiniteQueryOptions({ input: (page) => page, initialPageParam: 1 }).queryKey);
  assert.equal(new Set(keys.map((key) => JSON.stringify(key))).size, keys.length);
  assert.deepEqual(list.queryKey(1n), list.queryOptions(1n).queryKey);
  assert.deepEqual(list.key(), ["articles", "ada", "list"]);
  assert.throws(() => createQueries({}), /needs a key and a client/);
});

test("queries and mutations call their methods with their options", async () => {
  await using site = await start();
  const { get, hang, like, list, ping } = site.articles;
  const { mutationFn } = like.mutationOptions(({ slug }) => ({ idempotencyKey: `like-${slug}` }));
  assert.equal(await mutationFn({ slug: "tea" }, { client: {} }), "like-tea");
  assert.deepEqual(await get.queryOptions({ slug: "tea" }).queryFn({}), { likes: 1 });
  await assert.rejects(get.queryOptions({ slug: "milk" }).queryFn({}), {
    type: "NotFound",
    data: { slug: "milk" },
  });
  assert.equal(await ping.queryOptions().queryFn({}), null);
  await assert.rejects(hang.queryOptions(undefined, { timeout: 5 }).queryFn({}), {
    status: "deadline_exceeded",
  });
  const pages = list.infiniteQueryOptions({ input: (after) => ({ after }), initialPageParam: 0n });
  assert.deepEqual(await pages.queryFn({ pageParam: 2n }), [3n, 4n]);
});

test("a canceled query ends on the server", async () => {
  await using site = await start();
  const control = new AbortController();
  const result = site.articles.hang.queryOptions().queryFn(control);
  const signal = await site.waiting;
  control.abort();
  await assert.rejects(result, { status: "canceled" });
  await aborted(signal);
});

test("a stream is refused and closed", async () => {
  await using site = await start();
  await assert.rejects(site.articles.feed.queryOptions().queryFn({}), /feed returns a stream/);
  await aborted(await site.waiting);
});

test("all attempts of a mutation have its first key, also after a render", async () => {
  const echo = (_, options) => Promise.resolve(options);
  const queries = createQueries("bank", { pay: echo, refund: echo });
  let count = 0;
  const optionsFor = () => ({ idempotencyKey: `k${++count}`, timeout: count });
  const attempt = (member, ...given) => queries[member].mutationOptions(optionsFor).mutationFn(...given);
  const [input, mutation] = [{}, {}];
  for (const timeout of [1, 2]) {
    assert.deepEqual(await attempt("pay", input, mutation), { idempotencyKey: "k1", timeout });
  }
  for (
    const other of [["pay", input, {}], ["pay", input], ["pay", input, 0], ["pay", {}, mutation], [
      "refund",
      input,
      mutation,
    ]]
  ) {
    assert.equal((await attempt(...other)).idempotencyKey, `k${count}`);
  }
  assert.equal((await attempt("pay", input, mutation)).idempotencyKey, "k1");
});

test("a mutation without a key gets one for all its attempts, if they can be recognized", async () => {
  const { pay } = createQueries("bank", { pay: (_, options) => Promise.resolve(options?.idempotencyKey) });
  const attempt = (...given) => pay.mutationOptions().mutationFn(...given);
  const [input, mutation] = [{}, {}];
  const key = await attempt(input, mutation);
  assert.match(key, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/);
  assert.equal(await attempt(input, mutation), key);
  assert.notEqual(await attempt(input, {}), key);
  assert.equal(await attempt(input), undefined);
});

test("only the error for a wrong input has issues", async () => {
  await using site = await start();
  const issuesOf = (slug) =>
    site.articles.get.mutationOptions().mutationFn({ slug }).catch(({ issues }) => issues);
  assert.deepEqual(await issuesOf(1), [{
    path: "slug",
    message: "Invalid input: expected string, received number",
  }]);
  assert.equal(await issuesOf("milk"), undefined);
});
