import assert from "node:assert/strict";
import { test } from "node:test";
import { ErrorCode } from "../../base/http/http2/errors.ts";
import { MuonError } from "../../base/model/errors.ts";
import { resetError } from "../../../interop/grpc/internal/response.ts";
import { isInterruption } from "./reopened_stream.ts";

test("a proxy's reset after a crash is an interruption, and a handler's error is not", () => {
  const reset = resetError(ErrorCode.INTERNAL_ERROR, "reset").at({ service: "feed" });
  assert.deepEqual([reset.status, isInterruption(reset)], ["internal", true]);
  assert.equal(isInterruption(resetError(ErrorCode.PROTOCOL_ERROR, "reset")), false);
  assert.equal(isInterruption(new MuonError("internal", "a bug", { id: reset.id })), false);
});
