/** What all commands share. `golden_test.ts` checks their output. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Shop } from "../../tests/support/golden/shop.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { VERSION } from "./version.ts";

let shop: Shop;
before(async () => void (shop = await Shop.open()));
after(() => shop[Symbol.asyncDispose]());

const muon: Shop["muon"] = (line, options) => shop.muon(line, options);

test("flags stand anywhere, and one before the command may have a value", async () => {
  for (const line of ["--json list", "--registry file list --json", "--registry=file --json registry list"]) {
    assert.equal((await muon(line)).out, (await muon("list --json")).out, line);
  }
  assert.deepEqual(await muon("--metadata caller=me call shop.orders whoami"), {
    out: `{ "caller": "me" }\n`,
    err: "",
    code: 0,
  });
});

test("muon subscribe prints events, and is no service that others see", async () => {
  const first = muon("subscribe order.placed --first 1 --json");
  let accepted = 0;
  while (accepted === 0) {
    await new Promise((resolve) => setImmediate(resolve));
    accepted = JSON.parse((await muon("publish order.placed id=o1 --json")).out).accepted;
  }
  assert.deepEqual((await muon("list")).out.match(/^\S+/gm), ["SERVICE", "shop.orders", "shop.payments"]);
  const { out, code } = await first;
  const { id, ...event } = JSON.parse(out);
  assert.match(id, /^[0-9a-f-]{36}$/);
  assert.deepEqual([event, code], [{ topic: "order.placed", event: { id: "o1" } }, 0]);
});

test("Ctrl-C ends what goes on, with 130", async () => {
  for (const line of ["subscribe a", "list --watch", "health --watch"]) {
    const interrupt = new AbortController();
    const run = muon(line, { signal: interrupt.signal });
    await new Promise((resolve) => setImmediate(resolve));
    interrupt.abort(new Error("interrupted"));
    const { err, code } = await run;
    assert.deepEqual([code, err.replace(/^Waiting.*\n/, "")], [130, ""], line);
  }
});

test("the version is the package's", () => {
  assert.equal(VERSION, JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")).version);
});
