import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { readBody, type Reading } from "./body.ts";
import { text, utf8 } from "../util/bytes.ts";

describe("a body", () => {
  const input: Reading = { limit: 3, what: "input", id: "muon.http" };
  /** One whose length is not known. */
  const parts = (...texts: string[]) => {
    const stream = new ReadableStream({
      start(controller) {
        for (const one of texts) controller.enqueue(utf8(one));
        controller.close();
      },
    });
    return new Response(stream);
  };

  test("a body is read up to its limit", async () => {
    assert.equal((await readBody(new Response(null), input)).length, 0);
    assert.equal(text(await readBody(new Response("abc"), input)), "abc");
    assert.equal(text(await readBody(parts("ab", "c"), input)), "abc");
    await assert.rejects(readBody(parts("ab", "cd"), input), {
      status: "resource_exhausted",
      id: "muon.http",
      notProcessed: true,
      detail: "the input has more than 3 bytes: at most 3 are taken (limit maxMessage)",
    });
  });

  test("a body whose declared length is too large is not read", async () => {
    const declared = new Response("abcd", { headers: { "content-length": "4" } });
    await assert.rejects(readBody(declared, { limit: 3, what: "delivery", id: "muon.broker" }), {
      id: "muon.broker",
      notProcessed: false,
      detail: "the delivery has 4 bytes: at most 3 are taken (limit maxMessage)",
    });
  });

  test("the declared length of a compressed body does not count as its size", async () => {
    const packed = parts("ab", "c");
    packed.headers.set("content-length", "99");
    packed.headers.set("content-encoding", "gzip");
    assert.equal(text(await readBody(packed, input)), "abc");
  });
});

test("a request with its own arrayBuffer is read through it, because its bytes may not work", async () => {
  const init = { method: "POST", body: "own", headers: { "content-length": "3" } };
  const reading = { limit: 3, what: "input", id: "muon.http" };
  assert.equal(text(await readBody(new Request("http://localhost/", init), reading)), "own");
  const imitation = Object.create(Request.prototype, {
    headers: { value: new Headers(init.headers) },
    arrayBuffer: { value: () => new Response("new").arrayBuffer() },
  });
  assert.equal(text(await readBody(imitation, reading)), "new");
});
