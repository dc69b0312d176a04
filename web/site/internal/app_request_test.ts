import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { AppRequestFactory } from "./app_request.ts";

const ORIGIN = "http://shop.example";
const requests = new AppRequestFactory({ isOwnHost: (host) => host === "shop.example" });
/** As from a server that leaves a URL as the client has sent it. */
const sent = (url) =>
  Object.defineProperty(new Request(url, { headers: { host: "shop.example" } }), "url", { value: url });

test("seeded URLs get an own host, and the path that a parser reads", () => {
  const random = seeded(1);
  const pick = (list) => list[below(random, list.length)];
  const parts = ["/", "/", "a", ".", "..", "%2e", "%2E", "\\", "?", "#", "'", '"', "{", "é", "@"];
  for (let round = 0; round < 2_000; round++) {
    const target = `/${Array.from({ length: below(random, 6) }, () => pick(parts)).join("")}`;
    const url = pick([ORIGIN, ORIGIN, `${ORIGIN}.org`]) + target;
    const isNative = pick([true, false]);
    const shown = requests.of(sent(url), { isNative, isHttps: false }).url;
    const { pathname, search } = new URL(url);
    assert.deepEqual([shown.split("?")[0], new URL(shown).search, shown.includes("#")], [
      ORIGIN + pathname,
      search,
      false,
    ], url);
  }
});

test("only a native server keeps its request despite the spelling of a query", () => {
  const request = sent(`${ORIGIN}/a?name='b'`);
  for (const isNative of [true, false]) {
    assert.equal(requests.of(request, { isNative, isHttps: false }) === request, isNative);
  }
});
