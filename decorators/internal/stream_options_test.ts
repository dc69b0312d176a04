import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { contract } from "../contract.ts";

const Item = z.object({
  id: z.string(),
  n: z.int().optional(),
  big: z.bigint(),
  at: z.date(),
  list: z.array(z.int()),
});
const define = (options) => contract("feed", { watch: { output: Item, kind: "server", ...options } });

test("resumeBy names a field that can be an id", () => {
  for (const resumeBy of ["id", "n", "big"]) define({ resumeBy });
  const union = z.union([z.object({ text: z.string() }), z.object({ id: z.int() })]);
  for (const output of [z.any(), z.record(z.string(), z.string()), union]) define({ output, resumeBy: "id" });
  for (const resumeBy of ["ID", "at", "list", "", true, null]) {
    assert.throws(() => define({ resumeBy }), /resumeBy must be a field of the output/, `${resumeBy}`);
  }
  assert.throws(() => define({ output: z.string(), resumeBy: "length" }), /must be a field/);
});

test("serverSentEvents and resumeBy need a method that only returns a stream", () => {
  for (const option of [{ serverSentEvents: true }, { resumeBy: "id" }]) {
    for (const kind of [undefined, "unary", "client", "bidi"]) {
      assert.throws(() => define({ ...option, kind }), /write an async generator, or kind: "server"/);
    }
    assert.throws(() => define({ ...option, download: true }), /does not fit a download/);
  }
  assert.throws(() => define({ serverSentEvents: "yes" }), /serverSentEvents must be true or false/);
  assert.equal(define({ serverSentEvents: false }).endpoints[0].metadata, undefined);
});

test("an upload needs a limit, a field for its stream, and a call that is made once", () => {
  const input = z.object({ name: z.string(), data: z.instanceof(ReadableStream) });
  const upload = (options) =>
    define({ input, body: "data", upload: { maxSize: 1 }, ...options }).endpoints[0];
  assert.deepEqual([upload().timeout, upload({ timeout: 9 }).timeout], [Infinity, 9]);
  for (const value of [true, null, 5, {}, { maxSize: 0 }, { maxSize: "5" }, { maxSize: 5, timeout: 1 }]) {
    assert.throws(() => upload({ upload: value }), /upload must be \{ maxSize \}/);
  }
  for (const body of [undefined, "name"]) assert.throws(() => upload({ body }), /needs the option body/);
  for (const kind of ["client", "bidi"]) assert.throws(() => upload({ kind }), /needs a single input/);
  for (const option of [{ endless: true }, { resumeBy: "id" }]) {
    assert.throws(() => upload(option), /cannot be sent again/);
  }
});
