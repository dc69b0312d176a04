import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../runtime/base/system/random.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { applyRangeHeader } from "./ranges.ts";

const FILE = "abcdefghijklmnopqrst";

async function served(sent: Record<string, string>, body: string | ReadableStream = FILE, headers = {}) {
  const answer = applyRangeHeader({ method: "GET", headers: new Headers(sent) }, {
    status: 200,
    headers,
    body,
  });
  return [answer.status, await responseOf(answer).text()];
}

test("any range gives its bytes, however the file is cut into pieces", async () => {
  const random = seeded(48);
  const below = (limit: number) => Math.floor(random.next() * limit);
  for (let round = 0; round < 200; round++) {
    const first = below(24);
    const last = first + below(24);
    const [range, part] = [
      [`bytes=${first}-${last}`, FILE.slice(first, last + 1)],
      [`bytes=${first}-`, FILE.slice(first)],
      [`bytes=-${first}`, first === 0 ? "" : FILE.slice(-first)],
    ][below(3)];
    const pieces = new ReadableStream({
      start(controller) {
        for (let at = 0; at < FILE.length;) controller.enqueue(utf8(FILE.slice(at, at += below(6))));
        controller.close();
      },
    });
    const expected = [part === "" ? 416 : 206, part];
    assert.deepEqual(await served({ range }), expected, range);
    assert.deepEqual(await served({ range }, pieces, { "content-length": "20" }), expected, range);
  }
});

test("malformed ranges, several ranges and weak tags get the whole file", async () => {
  for (const range of ["", "bytes=-", "bytes=3-2", "bytes=0-1,3-4", "items=0-1", "bytes=1e1-"]) {
    assert.deepEqual(await served({ range }), [200, FILE], range);
  }
  assert.deepEqual(await served({ range: "bytes=0-1", "if-range": 'W/"1"' }, FILE, { etag: 'W/"1"' }), [
    200,
    FILE,
  ]);
  assert.deepEqual(await served({ range: "bytes=0-" }, ""), [200, ""]);
});

test("a response that refuses ranges, or is a range already, stays as it is", async () => {
  for (const headers of [{ "accept-ranges": "none" }, { "content-range": "bytes 5-24/30" }]) {
    assert.deepEqual(await served({ range: "bytes=5-" }, FILE, headers), [200, FILE]);
  }
});

test("a stream that ends before its range fails", async () => {
  await assert.rejects(
    served({ range: "bytes=1-5" }, new Blob(["abc"]).stream(), { "content-length": "20" }),
  );
});
