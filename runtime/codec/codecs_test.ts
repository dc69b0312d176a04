// test: every runtime
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { cbor } from "./cbor/cbor.ts";
import { Codecs } from "./codecs.ts";
import { json } from "./json.ts";
import { raw } from "./raw.ts";

describe("Codecs", () => {
  const codecs = new Codecs([json(), cbor(), raw()]);

  test("a codec is found by its content type in any case and with parameters", () => {
    const marshal = codecs.find("application/json");
    assert.notEqual(marshal, undefined);
    for (
      const contentType of [
        "application/json; charset=utf-8",
        "application/json;charset=UTF8",
        'application/json; charset="utf-8"; v=1',
        "Application/JSON",
        " application/json ",
        "application/json;",
      ]
    ) assert.equal(codecs.find(contentType), marshal, contentType);
  });

  test("no codec is found for another content type or charset", () => {
    for (
      const contentType of [
        "",
        "text/plain",
        "json",
        "application/json; charset=latin1",
        "application/json+x",
      ]
    ) {
      assert.equal(codecs.find(contentType), undefined, contentType);
    }
  });

  test("an unknown content type is an error that lists the available codecs", () => {
    const error = codecs.unknown("text/plain");
    assert.equal(error.status, "invalid_argument");
    assert.equal(
      error.detail,
      'unsupported content type "text/plain": this side accepts application/json, application/cbor, application/octet-stream',
    );
    assert.match(
      codecs.unknown("").detail,
      /^the content type is missing: this side accepts application\/json/,
    );
  });

  test("two codecs with one content type, and invalid content types, are rejected", () => {
    assert.throws(() => new Codecs([json(), json()]), /"application\/json" has two codecs/);
    const named = (contentType: string) => ({ ...raw(), contentType });
    for (const contentType of ["", "json", "Application/JSON", "a/b; c=d"]) {
      assert.throws(() => new Codecs([named(contentType)]), TypeError, contentType);
    }
  });
});
