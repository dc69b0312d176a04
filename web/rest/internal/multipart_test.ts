/** The schema decides how a part of a form is read. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { z } from "zod";
import { jsonSchema } from "../../../runtime/base/schema/schema.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { restInputOf } from "../input.ts";
import { JSON_CODEC } from "../json.ts";

const Bytes = z.instanceof(Uint8Array);
const File = z.object({ data: Bytes, name: z.string().optional() });

function read(schema, text: string, contentType = "multipart/form-data; boundary=X") {
  const input = jsonSchema(z.strictObject({ a: schema }), "input").schema;
  return JSON_CODEC.decode(
    restInputOf({ input }, { body: { bytes: Buffer.from(text, "latin1"), contentType } }),
  );
}

function form(...parts: string[][]): string {
  const all = parts.map(([head, body]) =>
    `--X\r\nContent-Disposition: form-data; ${head}\r\n\r\n${body}\r\n`
  );
  return `${all.join("")}--X--`;
}

test("a part has the same value with and without a file name or a content type", () => {
  const Data = z.object({ data: Bytes });
  const Note = z.object({ data: z.string(), page: z.int() });
  const Signed = z.object({ signature: Bytes, by: z.string() });
  const cases = [
    [z.int(), "7", 7],
    [z.string(), '{"b":1}', '{"b":1}'],
    [Bytes, "abcd", btoa("abcd")],
    [z.base64(), "\x89PNG", btoa("\x89PNG")],
    [z.base64(), "a text", btoa("a text")],
    [Data, "\x89PNG", { data: btoa("\x89PNG") }],
    [Data.nullable(), "a,b", { data: btoa("a,b") }],
    [Data, '{"b":1}', { data: btoa('{"b":1}') }],
    [Data, "[1]", { data: btoa("[1]") }],
    [z.array(Data), "a,b", [{ data: btoa("a,b") }]],
    [Note, '{"data":"x","page":1}', { data: "x", page: 1 }],
    [z.array(Signed), '[{"signature":"AA==","by":"x"}]', [{ signature: "AA==", by: "x" }]],
  ];
  for (const [schema, body, a] of cases) {
    for (const filename of ["", '; filename="blob"']) {
      for (const type of ["", "\r\nContent-Type: application/json"]) {
        assert.deepEqual(
          read(schema, form([`name="a"${filename}${type}`, body])),
          { a },
          body + filename + type,
        );
      }
    }
  }
});

test("a plain text part may have the value as in JSON", () => {
  const text = (schema, body: string) => read(schema, form(['name="a"', body])).a;
  assert.deepEqual(text(File, '{"data":"AA=="}'), { data: "AA==" });
  assert.deepEqual(text(z.array(File), '[{"data":"AA=="}]'), [{ data: "AA==" }]);
  assert.equal(text(z.base64(), "AA=="), "AA==");
  assert.equal(text(File.nullable(), "null"), null);
  assert.equal(text(File.optional(), ""), undefined);
  assert.equal(text(z.union([File, z.string()]), "a.png"), "a.png");
});

test("_charset_ names the charset of a form, and is no field", () => {
  for (const [charset, bytes] of [["UTF-8", "\xc3\xbc"], ["", "\xc3\xbc"], ["windows-1252", "\xfc"]]) {
    assert.deepEqual(read(z.string(), form(['name="a"', bytes], ['name="_charset_"', charset])), { a: "ü" });
    assert.deepEqual(
      read(z.string(), `a=${bytes}&_charset_=${charset}`, "application/x-www-form-urlencoded"),
      { a: "ü" },
    );
  }
  assert.throws(() => read(z.string(), form(['name="a"', "b"], ['name="_charset_"', "none"])), { code: 415 });
});

test("a file name arrives whole, with quotes escaped as browsers or as other clients do", () => {
  const random = seeded(48);
  const pieces = ['"', ";", " ", "b", "=", ".txt"];
  const nameOf = (head: string) => read(File, form([head, "x"])).a.name;
  for (let round = 0; round < 200; round++) {
    const name = Array.from({ length: 6 }, () => pieces[Math.floor(random.next() * pieces.length)]).join("");
    assert.equal(nameOf(`name="a"; filename="${name.replaceAll('"', '\\"')}"`), name);
    assert.equal(nameOf(`filename="${name.replaceAll('"', "%22")}\\"; name="a"`), `${name}\\`);
  }
  assert.equal(nameOf('name="a"; filename="dir\\"'), "dir\\");
});
