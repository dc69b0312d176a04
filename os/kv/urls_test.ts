import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../runtime/base/system/random.ts";
import { parseStoreUrls } from "./urls.ts";

const parse = (setting) => Object.fromEntries(parseStoreUrls({ setting: () => setting }, "kv"));

function* passwords(first) {
  const random = seeded(1);
  const pieces = [",", ",", ":", "=", "SECRET", "redis", "7"];
  for (let round = 0; round < 2_000; round++) {
    yield first + Array.from({ length: 6 }, () => pieces[Math.floor(random.next() * pieces.length)]).join("");
  }
}

test("a password may have commas, colons and equal signs", () => {
  for (const password of passwords("p")) {
    const url = `mysql://ada:${password}@db/shop`;
    assert.deepEqual(parse(`${url},cache=redis://a:b@c`), { "": url, cache: "redis://a:b@c" });
  }
});

test("a port is no password", () => {
  for (const url of ["redis://db:6379", "redis://[::1]:6379", "etcd://a:1,b:2"]) {
    assert.deepEqual(parse(`${url},cache=redis:ada:b@c`), { "": url, cache: "redis:ada:b@c" });
  }
});

test("an error shows no piece of a password", () => {
  for (const password of passwords("7,s:SECRET")) {
    for (const url of [`mysql://ada:${password}@db/shop`, `redis://db?password=${password}`]) {
      assert.throws(
        () => parse(url),
        ({ message }) => /its part 2.*%2C/.test(message) && !/SECRET/.test(message),
      );
    }
  }
});
