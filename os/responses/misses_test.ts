import assert from "node:assert/strict";
import { test } from "node:test";
import { valueKey } from "../../mod.ts";
import { twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { cached } from "../mod.ts";
import { CONSECUTIVE_MISSES_TO_REPORT, MAX_TRACKED_REQUESTS } from "./misses.ts";

const LOADER = valueKey("loader", undefined);
const TTL = 1_000;
const signed = ({ shop }, n) => shop.run(1, { metadata: { "x-signature": `secret-${n}`, "x-tenant": "a" } });

function handler(_, ctx) {
  ctx.values.get(LOADER);
  for (const key of ["x-signature", "x-tenant", "cookie"]) ctx.metadata.get(key);
}

/** Returns the warnings after some rounds. */
async function warningsOf(round, { guards = [], rounds = 3 * CONSECUTIVE_MISSES_TO_REPORT } = {}) {
  const interceptors = [...guards, cached({ ttl: TTL, invalidatedBy: ["changed"] })];
  await using w = await twoNodes({ interceptors }, handler, { nodes: 1 });
  for (let n = 0; n < rounds; n++) await round(w, n);
  assert.deepEqual(w.world.logged(/secret-/), []);
  return w.world.logged(/keeps missing.*option by/).map((line) => {
    const { method, fields } = JSON.parse(line);
    return `${method}: ${fields}`;
  });
}

test("one warning names the header or value because of which a cache keeps missing", async () => {
  assert.deepEqual(await warningsOf(signed), ["Shop.Run: metadata x-signature"]);
  assert.deepEqual(await warningsOf(signed, { rounds: CONSECUTIVE_MISSES_TO_REPORT }), []);
  const guards = [(next) => (call) => (call.values.set(LOADER, () => {}), next(call))];
  assert.deepEqual(await warningsOf(({ shop }) => shop.run(1), { guards }), ["Shop.Run: value loader"]);
});

for (
  const [what, round] of Object.entries({
    "other inputs": ({ shop }, n) => shop.run(n, { metadata: { cookie: `${n}` } }),
    "other accounts": ({ shop }, n) => shop.run(1, { metadata: { "muon-account": `${n}` } }),
    "callers who get a hit later": (w, n) => signed(w, Math.floor(n / 2)),
    "expired responses": (w, n) => signed(w, n).then(() => w.clock.advance(TTL)),
    invalidations: (w, n) =>
      signed(w, n).then(() => w.mesh.publish("changed", 1)).then(() => w.clock.advance(1)),
  })
) {
  test(`the misses of ${what} cause no warning`, async () => assert.deepEqual(await warningsOf(round), []));
}

test("only the latest requests are remembered", async () => {
  const warnings = await warningsOf(async (w, n) => {
    await signed(w, n);
    if (n > 0) return;
    for (let other = 0; other < MAX_TRACKED_REQUESTS; other++) await w.shop.run({ other });
  }, { rounds: CONSECUTIVE_MISSES_TO_REPORT + 1 });
  assert.deepEqual(warnings, []);
});
