/** What the errors of libraries quote reaches neither the log nor a stored reason. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { withCauses } from "./causes.ts";
import { jsonLogger, lineLogger, redactFields } from "./log.ts";
import { seeded } from "../system/random.ts";
import { redact, redactForCaller } from "./redact.ts";

const SECRET = "Zq7sample2Xy";
const URL_WITH_KEY = `https://maps.example/geocode?key=${SECRET}`;
const STATEMENT = 'insert into "users" ("name", "hash") values ($1, $2)';

/** Returns an error with the message and the members of `DrizzleQueryError` in drizzle-orm 0.45. */
function drizzleError(params = ["ada", SECRET]) {
  const error = new Error(`Failed query: ${STATEMENT}\nparams: ${params}`);
  return Object.assign(error, { query: STATEMENT, params, cause: new Error("duplicate key value") });
}

/** Returns the line that each of muon's loggers writes. */
function linesOf(...given) {
  const lines = [];
  for (const logger of [lineLogger, jsonLogger]) logger((line) => lines.push(line)).error(...given);
  assert.equal(lines.length, 2);
  return lines;
}

test("an error keeps the names in a URL's query and the text around the URL, but no value", () => {
  for (
    const text of [
      "request to http://127.0.0.1:80/geocode?key=X failed, reason: socket hang up",
      "error sending request for url (https://a.example/?sv=X&sig=X): client error (Connect)",
      "Request failed with status code 403 Forbidden: GET https://a.example?code=X",
      '[GET] "/blob?q=X more&filter[a]=X&empty=&=X": 404 Not Found',
      "Cannot reach 'a.example/v1?k=X', <wss://a.example/?k=X> or `/?k=X`.",
      "    at run (file:///app/main.ts?v=X:120:15)",
    ]
  ) {
    const hidden = text.replaceAll("X", "[redacted]");
    for (const value of [SECRET, "a%2Fb+c==", "1;b=2", "it's.a:b", "https://b.example/?c=d#e"]) {
      assert.equal(redact(text.replaceAll("X", value)), hidden);
    }
    assert.equal(redact(hidden), hidden);
  }
  for (
    const advice of ["add ?wait=1 to the address", "TLS (?tls=true)", "?a=1", "Is it up? x=1", "a && b=1"]
  ) {
    assert.equal(redact(advice), advice);
  }
});

test("Drizzle's statement, frames and cause stay, whatever its parameters contain", () => {
  const pieces = [
    "\n",
    "\n    at f (a.ts:1:1)",
    "; caused by: ",
    "[redacted]",
    "\nparams: ",
    "$&",
    ",",
    '"',
    " ",
  ];
  const random = seeded(1);
  const piece = () => pieces[Math.floor(random.next() * pieces.length)];
  for (let round = 0; round < 100; round++) {
    const error = drizzleError([piece() + piece() + SECRET, piece() + SECRET + piece()]);
    for (const line of linesOf("failed", { error })) {
      assert.ok(!line.includes(SECRET), line);
      assert.match(line, /values \(\$1, \$2\)\\nparams \[redacted\]\\n +at .*error_texts_test/);
    }
    assert.equal(
      redact(withCauses(error.message, error)),
      `Failed query: ${STATEMENT}\nparams [redacted]; caused by: duplicate key value`,
    );
  }
  for (const text of ["no route\nparams: 1", "\nparams: 1 Failed query: x"]) assert.equal(redact(text), text);
});

test("the log hides these values in every form in which it gets an error", () => {
  const failed = () => Object.assign(new Error(`request to ${URL_WITH_KEY} failed`), { url: URL_WITH_KEY });
  for (const create of [failed, drizzleError]) {
    const error = create();
    const { message, stack } = error;
    const ownCause = create();
    ownCause.cause = ownCause;
    const forms = [
      [error],
      ["failed", error],
      ["failed", message],
      ["failed", { failure: error }],
      ["failed", { all: [{ error: ownCause }] }],
      ["failed", { failure: new Error("outer", { cause: error }) }],
      ["failed", { failure: new Error("outer", { cause: { texts: [message] } }) }],
      ["failed", { failure: new AggregateError([error, message]) }],
      ["failed", { failure: Object.assign(create(), { toJSON: () => ({ message }) }) }],
      ["failed", { stack }],
      ...["error", "err", "cause", "detail", "reason"].map((key) => ["failed", { [key]: message }]),
    ];
    for (const line of forms.flatMap((given) => linesOf(...given))) assert.ok(!line.includes(SECRET), line);
  }
  for (const line of linesOf("failed", drizzleError())) {
    assert.match(line, /query\W+insert into.*params\W+\[redacted/);
  }
  for (const line of linesOf(`failed: ${drizzleError()}`)) assert.ok(!line.includes(SECRET), line);
});

test("each text of the log loses the values of its queries, and a caller reads all as before", () => {
  const fieldsWith = (url) => ({ url, request: { message: url }, query: "q", params: [1, null] });
  assert.deepEqual(redactFields(fieldsWith("/orders?page=2")), fieldsWith("/orders?page=[redacted]"));
  for (const line of linesOf("GET /orders?page=2", { url: "/orders?page=3" })) {
    assert.match(line, /page=\[redacted\].*page=\[redacted\]/);
  }
  for (const line of linesOf("failed", Object.assign(new Error("no"), { params: [7] }))) {
    assert.match(line, /\[7\]/);
  }
  for (const text of [URL_WITH_KEY, drizzleError().message]) assert.equal(redactForCaller(text), text);
});

test("long texts of any shape are searched to their end", () => {
  // A search that began again at each character would need hours.
  for (const unit of ["a?", "a?b", "?a=", "&", "a&b=", ")", ":1", "1", "Failed query: "]) {
    const text = `/?k=${unit.repeat(1_000_000 / unit.length)} /?k=${SECRET}`;
    assert.ok(!redact(text).includes(SECRET), unit);
  }
});

test("a dead letter and the log of its event have no such value", async () => {
  const errors = [new Error(`request to ${URL_WITH_KEY} failed`), drizzleError()];
  const lines = [];
  const fail = (index) => Promise.reject(errors[index]);
  await using service = createService({
    ...inMemory({ isolated: true }),
    name: "shop",
    log: jsonLogger((line) => lines.push(line)),
  }).subscribe("paid", fail, { queue: "q", retry: { attempts: 1 } });
  await service.start();
  for (const index of errors.keys()) await service.publish("paid", index);
  await until(() => service.deadLetters.total === 2);
  assert.deepEqual((await Array.fromAsync(service.deadLetters, ({ reason }) => reason)).sort(), [
    `Failed query: ${STATEMENT}\nparams [redacted]; caused by: duplicate key value`,
    "request to https://maps.example/geocode?key=[redacted] failed",
  ]);
  assert.match(lines.join(""), /geocode/);
  assert.ok(!lines.join("").includes(SECRET), lines.join(""));
});

test("a value in the fragment of a URL is hidden, too", () => {
  assert.equal(
    redact("at https://a.example/#access_token=abc&state=1"),
    "at https://a.example/#access_token=[redacted]&state=[redacted]",
  );
});

test("the placeholders of an address in advice stay, and a real password beside them goes", () => {
  for (
    const advice of ["write redis://user:password@host:port, and", "postgres://user:password@host/database"]
  ) {
    assert.equal(redact(advice), advice);
  }
  for (const host of ["db", "host.docker.internal", "host-1", "hosted"]) {
    assert.equal(redact(`redis://user:password@${host}:1`), `redis://user:[redacted]@${host}:1`);
  }
  assert.equal(redact(`redis://user:${SECRET}@host:1`), "redis://user:[redacted]@host:1");
  assert.equal(redact("redis://user:password@host:x@db"), "redis://user:[redacted]@db");
});
