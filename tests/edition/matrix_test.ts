/** Each row of the edition, with and without it, in a process, in a binary, on workerd and in memory. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { EDITION_ROWS } from "../../runtime/model/edition.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { nameOf } from "../fixtures/edition/services.ts";
import { PLACES } from "./places.ts";

const COLUMNS = ["without", "with"];

/** The refusal that has this question and no other. */
const asks = (row, at) =>
  `is refused: With an edition, muon does not guess:\n  - ${nameOf(row, "with")}, ${at}: ` +
  `${EDITION_ROWS[row].what} ${EDITION_ROWS[row].write}`;

/** What the service of each row does. The name of a place has what differs there. */
const EXPECTED = {
  blockOnFault: { without: "failed and refunded", with: "blocked and charged" },
  deliberateErrors: { without: "failed and refunded", with: "blocked and charged" },
  keysFromCause: { without: "has a key from the time of the start", with: "has the key of its cause" },
  longRetention: { without: "keeps a run for 7 days", with: "keeps a run for 30 days" },
  repeatedStart: { without: "does nothing", with: "fails with failed_precondition" },
  renewedKeys: { without: "keeps the time of its key", with: "renews its key" },
  ownLane: { without: "writes to the common lane", with: "writes to its own lane" },
  durableQueue: {
    without: "handles events",
    with: /^is refused: .* which the edition makes durable, and the http broker .* write durable: false/,
    // The broker is that of `muon os`, which the Worker does not know at its start. So its probe `/healthz` fails.
    "on workerd": { with: /^is refused: .*the http broker .* cannot make a subscription durable/ },
  },
  expiringStream: { without: "outlasts its token", with: /^ends with unauthenticated: .*it has expired/ },
  closedEdge: {
    without: "serves its route, and another method responds with 200",
    with: "serves its route, and another method responds with 403",
  },
  pathSpelling: {
    without: "serves its route, and the number 01 with 200",
    with: "serves its route, and the number 01 with 400",
  },
  inheritedDeadline: { without: "gives its call 5 s", with: "passes its deadline on" },
  knownOptions: {
    without: "ignores the option",
    with: asks("knownOptions", 'option "inptu" of @Method at member "observe" (did you mean "input"?)'),
  },
  sharedBy: { without: "repeats its response", with: asks("sharedBy", 'member "count"') },
  repeatedBy: { without: "repeats its response", with: asks("repeatedBy", 'member "count"') },
  runsOfAccounts: { without: "shows bob the run of ada", with: asks("runsOfAccounts", 'member "order"') },
  receivers: { without: "handles events", with: asks("receivers", 'subscription to "receivers-with"') },
  scopedFirst: {
    without: "records the key",
    with: /^TypeError: With an edition, a key of first needs a scope/,
  },
  droppedKeys: { without: "responds with {}", with: "fails with internal" },
};

/** These rows need a port with gRPC. `health_test.ts`, `grpc_system_test.ts` and `open_telemetry_test.ts` test them. */
const OF_GRPC = ["grpcReadiness", "grpcRetries", "grpcSpans"];

/** This row changes only a document. `openapi_guards_test.ts` tests it at each door. */
const OF_OPENAPI = ["listedErrors"];

/** These rows are about sites and caches. `as_routes_test.ts` and `typed_calls_test.ts` test them. */
const OF_WEB = ["forwardedProto", "errorsInContext", "sharedResponses"];

async function observe(reach, row, column) {
  const name = nameOf(row, column);
  const send = await reach(name);
  if ("refusal" in send) return `is refused: ${send.refusal}`;
  const seen = await until(async () => {
    const response = await send(`/${name}`);
    const text = await response.text();
    assert.ok(response.ok, `${name} responds with ${response.status}: ${text}`);
    return JSON.parse(text || "null");
  }, { what: `an observation of ${name}` });
  if (row === "pathSpelling") {
    const response = await send(`/${name}/01`);
    await response.text();
    return `${seen}, and the number 01 with ${response.status}`;
  }
  if (row !== "closedEdge") return seen;
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  const response = await send(`/${name}.Shop/Inner`, init);
  await response.text();
  return `${seen}, and another method responds with ${response.status}`;
}

test("the table of this test has each row of the edition", () => {
  assert.deepEqual(
    [...Object.keys(EXPECTED), ...OF_GRPC, ...OF_OPENAPI, ...OF_WEB].sort(),
    Object.keys(EDITION_ROWS).sort(),
  );
});

const stack = new AsyncDisposableStack();
after(() => stack.disposeAsync());

/** Observes all cells at the same time, because a stream takes 8 s to show that it stays open. */
function observeAll() {
  const cells = new Map();
  const starts = new Map(Object.entries(PLACES).map(([where, start]) => [where, start(stack)]));
  // The builds of the other places can keep a process from the CPU for longer than the default timeout of a call.
  const built = Promise.allSettled(starts.values());
  for (const [where, start] of starts) {
    const started = built.then(() => start);
    for (const row of Object.keys(EXPECTED)) {
      for (const column of COLUMNS) {
        const seen = started.then((reach) => observe(reach, row, column));
        seen.catch(() => {}); // The test of the cell reports it.
        cells.set(`${where} ${row} ${column}`, seen);
      }
    }
  }
  return cells;
}

let cells;
for (const where of Object.keys(PLACES)) {
  describe(where, () => {
    for (const [row, expected] of Object.entries(EXPECTED)) {
      for (const column of COLUMNS) {
        test(`${row} ${column} the edition`, { timeout: realLimit(240_000) }, async () => {
          const seen = await (cells ??= observeAll()).get(`${where} ${row} ${column}`);
          const wanted = expected[where]?.[column] ?? expected[column];
          if (wanted instanceof RegExp) assert.match(seen, wanted);
          else assert.equal(seen, wanted);
        });
      }
    }
  });
}
