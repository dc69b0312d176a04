import assert from "node:assert/strict";
import { test } from "node:test";
import { machineClock } from "../../adapters/machine/clock.ts";
import { HTTP_BODY, UPLOAD_MAX_SIZE, uploadOf } from "../base/model/http_route.ts";
import { receiveUpload } from "./upload.ts";

const OPTIONS = { maxSize: 5, clock: machineClock, bodyTimeout: Infinity, id: "test", onFailure() {} };

test("only a record with a field and a limit declares an upload", () => {
  const field = { [HTTP_BODY]: "data" };
  assert.deepEqual(uploadOf({ ...field, [UPLOAD_MAX_SIZE]: "Infinity" }), {
    field: "data",
    maxSize: Infinity,
  });
  for (
    const metadata of [undefined, field, { [UPLOAD_MAX_SIZE]: "5" }, { ...field, [UPLOAD_MAX_SIZE]: "" }]
  ) {
    assert.equal(uploadOf(metadata), undefined);
  }
});

test("a read that outlasts its call fails, even if the source then ends", async () => {
  const chunk = Promise.withResolvers<undefined>();
  const { stream, close } = receiveUpload(() => chunk.promise, OPTIONS);
  const pendingRead = stream.getReader().read();
  close();
  chunk.resolve(undefined);
  await assert.rejects(pendingRead, { status: "canceled" });
});

test("an upload may declare its limit, and the error for more names that limit", () => {
  const declare = (size) => receiveUpload(() => Promise.resolve(undefined), { ...OPTIONS, size });
  declare(5);
  assert.throws(() => declare(6), /more than 5 bytes \(limit upload\.maxSize\)/);
});
