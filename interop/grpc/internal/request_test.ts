import assert from "node:assert/strict";
import { test } from "node:test";
import { callTraceparent } from "../../../runtime/base/model/trace.ts";
import { TRACE_SEED, USER_AGENT } from "./headers.ts";
import { GrpcRequest } from "./request.ts";

test("a trace seed gives the same trace with and without the suffix m", () => {
  const seed = "0123456789abcdef";
  for (const value of [seed, `${seed}m`]) {
    const fields = [{ name: ":path", value: "/shop.Shop/Buy" }, USER_AGENT, { name: TRACE_SEED, value }];
    assert.equal(callTraceparent(new GrpcRequest(fields, 1_000).traceSeed, 3), callTraceparent(seed, 3));
  }
});
