import assert from "node:assert/strict";
import { test } from "node:test";
import { STATUSES } from "../../base/model/errors.ts";
import { lineLogger, type LogLevel } from "../../base/log/log.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { CallLog } from "./call_log.ts";

function logging(level: LogLevel = "info") {
  const lines: string[] = [];
  const clock = new VirtualClock();
  const log = lineLogger((line) => lines.push(line.trim()), { time: false, level });
  const calls = new CallLog({ log, clock, entropy: createVirtualSystem().entropy });
  let made = 0;
  const fields = () => ({ service: "s", method: "S.M", detail: `no ${++made}` });
  return { lines, clock, calls, fields, made: () => made };
}

test("a failed call is logged at the level that gRPC servers use for its status", () => {
  const { lines, calls, fields } = logging();
  for (const status of STATUSES) calls.failed(status, "S.M", fields);
  const levels = Object.fromEntries(STATUSES.map((status, i) => [status, lines[i]!.split(" ", 1)[0]]));
  assert.deepEqual(levels, {
    canceled: "info",
    unknown: "error",
    invalid_argument: "info",
    deadline_exceeded: "warn",
    not_found: "info",
    already_exists: "info",
    permission_denied: "warn",
    resource_exhausted: "warn",
    failed_precondition: "warn",
    aborted: "warn",
    out_of_range: "warn",
    unimplemented: "error",
    internal: "error",
    unavailable: "warn",
    data_loss: "error",
    unauthenticated: "info",
  });
  assert.match(lines[0]!, /call canceled/);
});

test("a log line below the level is not built", () => {
  const { lines, calls, fields, made } = logging("error");
  calls.failed("not_found", "S.M", fields);
  calls.succeeded(fields);
  assert.deepEqual([lines, made(), calls.verbose], [[], 0, false]);
  assert.equal(logging("debug").calls.verbose, true);
});

test("many equal failures are summed up in the log, and other failures are not", async () => {
  const { lines, clock, calls, fields } = logging();
  for (let i = 0; i < 1_000; i++) calls.failed("not_found", "S.M", fields);
  assert.equal(lines.length, 100);
  calls.failed("not_found", "S.Other", fields);
  calls.failed("internal", "S.M", fields);
  assert.equal(lines.length, 102);
  await clock.advance(10_000);
  assert.equal(lines.length, 103);
  assert.equal(
    lines.at(-1),
    'info  more calls failed in the same way service=s method=S.M status=not_found calls=900 detail="no 101"',
  );
  calls.failed("not_found", "S.M", fields);
  assert.match(lines.at(-1)!, /^info {2}call failed /, "one a second may have a line again");
  assert.equal(clock.pending, 0);

  for (let i = 0; i < 20; i++) calls.failed("not_found", "S.M", fields);
  const before = lines.length;
  calls.flush();
  assert.match(lines.at(-1)!, /calls=11 /);
  calls.flush();
  assert.deepEqual([lines.length, clock.pending], [before + 1, 0]);
});
