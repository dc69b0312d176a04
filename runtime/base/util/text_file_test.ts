import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { otherEncodings, savedForms } from "../../../tests/support/saved_forms.ts";
import { fileJson, fileText } from "./text_file.ts";

const createError = (reason) => new Error(reason);

test("a byte order mark, line endings and an empty last line change no result", () => {
  assert.equal(fileText(Buffer.from("\ufeffa\r\nCafé 😀\r\n"), createError), "a\nCafé 😀\n");
  assert.equal(fileText(new Uint8Array(), createError), "");
  for (const [form, bytes] of savedForms('{\n"a": "Café"\n}\n')) {
    assert.deepEqual(fileJson(bytes, createError), { a: "Café" }, form);
  }
});

test("a file that is not UTF-8 gets a message that says so", () => {
  for (const bytes of [...otherEncodings("a\nCafé\n").values(), Buffer.from("only ASCII", "utf16le")]) {
    assert.throws(() => fileText(bytes, createError), /it is not UTF-8/);
  }
});

test("the error for a file that is not JSON quotes nothing", () => {
  for (const text of ["", '{"a": s3cret}', '{"a":"s3cret",}', "s3cret"]) {
    assert.throws(() => fileJson(Buffer.from(text), createError), {
      message: "it is not JSON. Look for a comment, a wrong quote, or a comma too many or too few",
    });
  }
});

test("the error for a file of several lines names the line at which it stops being JSON", () => {
  for (
    const [text, line] of [
      ['{\n"a": 1\n"b": 2\n}', 3],
      ['{\n"a": [1, {}],\n}', 3],
      ['{\r\n// note\r\n"a": 1}', 2],
      ['{\n"a": "open\n}', 2],
      ["[\n[1,\n2}\n]", 3],
      ['{\n"a": 1\n\n', 2],
    ]
  ) {
    assert.throws(
      () => fileJson(Buffer.from(text), createError),
      new RegExp(`not JSON at line ${line}\\.`),
      text,
    );
  }
});
