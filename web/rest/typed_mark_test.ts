import assert from "node:assert/strict";
import { test } from "node:test";
import { deflateSync, gunzipSync, gzipSync } from "node:zlib";
import { withMarkAfterMiddleware } from "./typed_mark.ts";

async function marked(body, headers) {
  const { response } = await withMarkAfterMiddleware({ response: new Response(body, { headers }) }, "tagged");
  assert.equal(response.headers.get("content-length"), null);
  return Buffer.from(await response.arrayBuffer());
}

test("a compressed output of any size gets the mark, and keeps a valid checksum", async () => {
  const headers = { "content-type": "application/json; charset=utf-8", "content-length": "1" };
  let seed = 7;
  for (const size of [0, 1, 2, 3, 255, 256, 1_000, 65_536, 300_001]) {
    const text = Array.from({ length: size }, () => (seed = seed * 48_271 % 2_147_483_647) % 10).join("");
    const gzip = await marked(gzipSync(text), { ...headers, "content-encoding": "gzip" });
    assert.equal(gunzipSync(gzip).toString(), `\t${text}`);
  }
  for (const other of [deflateSync("[1, 2, 3, 4, 5, 6, 7, 8, 9]"), gzipSync("1").subarray(0, 17)]) {
    assert.deepEqual(await marked(other, { ...headers, "content-encoding": "deflate" }), other);
  }
});

test("each item of a stream gets the mark, wherever the chunks end", async () => {
  const events = 'data: "data: "\n\n:\n\nid: data: \ndata: 2\n\ndat\ndata: \n';
  const bytes = Buffer.from(events);
  for (let size = 1; size <= bytes.length; size++) {
    const body = new ReadableStream({
      start(controller) {
        for (let at = 0; at < bytes.length; at += size) controller.enqueue(bytes.subarray(at, at + size));
        controller.close();
      },
    });
    const result = await marked(body, { "content-type": "text/event-stream" });
    assert.equal(result.toString(), events.replace(/^data: /gm, "$&\t"));
  }
});
