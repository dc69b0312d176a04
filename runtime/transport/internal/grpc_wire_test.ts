import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import * as wire from "./grpc_wire.ts";

test("content types of gRPC name their codec, protobuf by default", () => {
  assert.deepEqual(wire.parseContentType("application/grpc"), {
    contentType: "application/protobuf",
    web: false,
  });
  assert.deepEqual(wire.parseContentType("application/grpc-web+json; a=b"), {
    contentType: "application/json",
    web: true,
  });
  assert.equal(wire.parseContentType("application/grpcx"), undefined);
  assert.equal(wire.formatContentType("application/protobuf"), "application/grpc+proto");
  assert.equal(wire.formatContentType("text/plain"), undefined);
});

test("timeouts have at most eight digits and a unit", () => {
  assert.deepEqual(["1n", "2000u", "5m", "2S", "1M", "1H"].map(wire.parseTimeout), [1, 2, 5, 2e3, 6e4, 36e5]);
  for (const bad of ["", "5", "123456789m", "-1S"]) {
    assert.throws(() => wire.parseTimeout(bad), /grpc-timeout/);
  }
  assert.deepEqual([0.2, 1e8, Infinity].map(wire.formatTimeout), ["1m", "100000S", "99999999H"]);
});

test("messages are percent-encoded, and invalid escapes are kept", () => {
  assert.equal(wire.encodeMessage(" 5% ü\n "), "%205%25 %C3%BC%0A%20");
  assert.equal(wire.encodeMessage("\ud800"), "%EF%BF%BD");
  assert.equal(wire.decodeMessage("5% %c3%BC %zz"), "5% ü %zz");
});

test("metadata leaves out reserved headers and joins repeated ones", () => {
  const metadata = Metadata.from({ a: "grüß", "b-bin": "AQ, Ag" });
  const fields = wire.metadataFields(metadata);
  assert.deepEqual(fields.slice(2), ["b-bin", "AQ", "b-bin", "Ag"]);
  assert.deepEqual(wire.readMetadata([":path", "/", "te", "trailers", ...fields]).pairs, metadata.pairs);
  assert.equal(wire.reservedKeyError(Metadata.from({ "grpc-status": "0" }), false)?.status, "internal");
});

test("an error keeps its fields and its binary and JSON details in trailers", () => {
  const details = [{ type: "a.B", value: new Uint8Array(200).fill(7) }, { type: "x/y", value: { n: 1 } }];
  const error = new MuonError("unimplemented", "nö", { id: "shop", code: 404, notProcessed: true, details });
  const read = wire.readStatus(wire.statusFields(error, 8_000), {})!;
  assert.deepEqual(read.toJSON(), error.toJSON());
  assert.ok(read.notProcessed && read.answered);
  assert.equal(wire.readStatus(wire.statusFields(undefined, 8_000), {}), undefined);
});

test("an error that is too large or malformed keeps its status", () => {
  const details = [{ type: "a", value: "x".repeat(9_000) }];
  const fields = wire.statusFields(new MuonError("aborted", "ü".repeat(9_000), { details }), 8_000);
  assert.ok(fields.join("").length < 8_000);
  assert.match(wire.readStatus(fields, {})!.message, /^\[aborted\] ü+… \(its details were left out/);
  assert.match(
    wire.readStatus(["grpc-status", "5", "grpc-status-details-bin", "Gv8"], {})!.message,
    /not_found.*malformed/,
  );
  assert.equal(wire.readStatus(["grpc-status", "99"], {})!.status, "unknown");
});
