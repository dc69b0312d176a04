import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { edgeLogger } from "../../../edge/core/log.ts";
import { ErrorReports } from "./error_reports.ts";
import { jsonLine, jsonLogger, lineLogger, loggerFor, machineLogger, redactFields, SILENT } from "./log.ts";
import { logTapeLogger } from "./internal/log_tape.ts";

const system = createVirtualSystem();

const LOGGERS = {
  json: (write) => jsonLogger(write),
  text: (write) => lineLogger(write),
  terminal: (writeError) => machineLogger({ ...system, platform: { isTerminal: true, writeError } }),
  "the record beside a user's logger": (write) =>
    loggerFor(system, { log: ownLogger(() => {}), record: (line) => write(jsonLine(line, {})) }),
  "with onError": (write) => new ErrorReports({ onError() {}, log: jsonLogger(write) }, system.clock).log,
  LogTape: (write) =>
    logTapeLogger({ ...ownLogger((...given) => write(JSON.stringify(given))), isEnabledFor: () => true }),
};

function ownLogger(say) {
  return { debug: say, info: say, warn: say, error: say, with: () => ownLogger(say) };
}

/** As with axios, the error keeps its request, and `toJSON` returns that request. */
function errorOfHttpClient() {
  const kept = { config: { data: "card=leak" }, request: { path: "/?key=leak" }, response: { data: "leak" } };
  const error = new Error("no route to https://bank.example");
  const toJSON = () => ({ message: error.message, stack: error.stack, ...kept });
  return Object.assign(error, kept, { toJSON, options: { body: "leak" } });
}

function oddValues() {
  const fail = () => assert.fail("cannot be read");
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const cycle = { url: "https://a.example" };
  cycle.self = cycle;
  return [
    ...[undefined, null, 1n, Symbol("@"), Object.create(null), proxy, cycle, ["a@b"], fail],
    [proxy],
    [Object.defineProperty(["name", "value"], 0, { get: fail })],
    new URL("https://user:leak@a.example"),
    { toJSON: fail, toString: fail },
    { toJSON() {} },
    Object.defineProperty({}, "field", { get: fail, enumerable: true }),
    Object.defineProperty(new Error(), "message", { get: fail, enumerable: true }),
    Object.assign(new Error(), { toJSON: fail }),
  ];
}

for (const [name, create] of Object.entries(LOGGERS)) {
  describe(name, () => {
    const written = (use) => {
      const lines = [];
      use(create((line) => lines.push(line)));
      assert.equal(lines.length, 1);
      assert.doesNotMatch(lines[0], /leak|^undefined/);
      return lines[0];
    };

    test("shows an error in any argument with its stack, and without its request", () => {
      for (const error of [new Error("no route to https://bank.example"), errorOfHttpClient()]) {
        error.stack = `Error: ${error.message}\n    at charge`;
        const uses = [
          (log) => log.error(error),
          (log) => log.info(error, { error: "another" }),
          (log) => log.warn("failed", error),
          (log) => log.error("failed", { error }),
          (log) => log.error("failed", { nested: [new Error("outer", { cause: error })] }),
          (log) => log.error({ error }, "failed"),
          (log) => log.error("failed", { order: 7 }, error),
          (log) => log.info("failed", "order 7", error),
          (log) => log.with(error).info("failed"),
        ];
        for (const use of uses) assert.match(written(use), /bank\.example.*at charge/s, String(use));
      }
    });

    test("keeps the other arguments beside an error", () => {
      assert.match(written((log) => log.error(new Error("one"), { error: "another" })), /another/);
      assert.match(written((log) => log.error("failed", "order 7")), /order 7/);
      assert.doesNotMatch(written((log) => log.info("paid", {}, "order 7")), /error/);
      assert.match(
        written((log) => log.error("failed", Object.assign(new Error(), { response: "550 full" }))),
        /550 full/,
      );
    });

    test("writes a line, whatever the arguments are", () => {
      for (const value of oddValues()) {
        written((log) => log.error(value));
        assert.match(written((log) => log.error("said", value)), /said/);
        assert.match(written((log) => log.warn("said", { value })), /said/);
        assert.match(written((log) => log.with(value).info("said")), /said/);
      }
    });
  });
}

test("redactFields takes any value", () => {
  for (const value of [...oddValues(), errorOfHttpClient()]) {
    assert.doesNotMatch(JSON.stringify(redactFields(value)), /leak/);
  }
});

test("only the JSON of an error loses config, request and response", () => {
  const toJSON = () => ({ sku: 1, request: 2 });
  const fields = { error: Object.assign(new Error(), { toJSON }), other: { toJSON }, config: 3 };
  assert.deepEqual(redactFields(fields), { error: { sku: 1 }, other: toJSON(), config: 3 });
});

test("a text that is too long for the search for secrets does not fail the line", () => {
  const lines = [];
  lineLogger((line) => lines.push(line)).info(`{"body":"${"x".repeat(20_000_000)}"}`);
  assert.equal(lines.length, 1);
});

test("a user's logger gets the arguments unchanged", () => {
  const error = new Error("no disk");
  const got = [];
  loggerFor(system, { log: ownLogger((...given) => got.push(given)) }).error(error, "failed");
  assert.deepEqual(got, [[error, "failed"]]);
});

test("onError gets an error in any argument, but a warning only with the field error", () => {
  const error = new Error("no disk");
  const reporters = [
    (onError) => new ErrorReports({ onError, log: SILENT }, system.clock).log,
    (onError) => edgeLogger(system, { onError, log: jsonLogger(() => {}) }),
  ];
  for (const create of reporters) {
    const got = [];
    const log = create((reported) => void got.push(reported));
    log.warn(error);
    log.warn("failed", error);
    log.warn(error, new Error("another"));
    log.with(error).warn("failed");
    assert.deepEqual(got, []);
    log.error(error);
    log.error("failed", error);
    log.warn("failed", { error });
    assert.deepEqual(got.map((reported) => reported === error), [true, true, true]);
  }
});
