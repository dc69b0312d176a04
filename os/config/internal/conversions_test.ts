/** Config files and variables as people write them. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { parseConfig } from "../../../runtime/config/config_formats.ts";
import { checkConfig, readConfig } from "../../../runtime/config/internal/config_file.ts";
import { parseValue } from "../../../runtime/config/internal/flag_values.ts";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { config } from "../../mod.ts";

const ID = "1234567890123456789";

async function settings(schema, { name = "a.json", text = "{}", env = {} }) {
  await using world = new AuthWorld();
  await world.files.makeDirectory("/etc");
  await world.files.writeAtomic(`/etc/${name}`, Buffer.from(text));
  const mesh = await world.mesh({ env: { MUON_CONFIG_FILE: `/etc/${name}`, ...env } });
  return await mesh.use(config("shop", schema)).get();
}

const SOURCES = {
  JSON: {
    text:
      `{"shop":{"version":"1.10","rate":"1.10","id":${ID},"key":"${ID}","small":7,"open":1,"tags":["1.0","true"]}}`,
  },
  YAML: {
    name: "a.yaml",
    text:
      `base: &base\n  version: "1.10"\nshop:\n  <<: *base\n  rate: 1.10\n  id: ${ID}\n  key: "${ID}"\n  small: 07\n  open: 1\n  tags: ["1.0", "true"]`,
  },
  TOML: {
    name: "a.toml",
    text:
      `[shop] # it's 1\nversion = "1.10"\nrate=1.10\nid = ${ID}\nkey = "${ID}"\nsmall = 7\nopen = 1\ntags = [\n"1.0",\n"true"\n]`,
  },
  variables: {
    env: {
      SHOP_VERSION: "1.10",
      SHOP_RATE: "1.10",
      SHOP_ID: ID,
      SHOP_KEY: ID,
      SHOP_SMALL: "07",
      SHOP_OPEN: "1",
      SHOP_TAGS: '["1.0","true"]',
    },
  },
};

for (const [name, source] of Object.entries(SOURCES)) {
  test(`the schema decides what a number in ${name} is`, async () => {
    const expected = {
      version: "1.10",
      rate: 1.1,
      id: BigInt(ID),
      key: ID,
      small: 7n,
      open: true,
      tags: ["1.0", "true"],
    };
    // The second converts what it gets, and the third has no JSON Schema.
    for (const [library, types] of [[z, z], [z, z.coerce], [v, v]]) {
      const schema = library.object({
        version: types.string(),
        rate: types.number(),
        id: types.bigint(),
        key: types.string(),
        small: types.bigint(),
        open: types.boolean(),
        tags: library.array(types.string()),
      });
      assert.deepEqual(await settings(schema, source), expected);
    }
    await assert.rejects(settings(z.object({ id: z.number() }), source), /id: .*expected number/);
  });
}

test("a variable with JSON is text if the schema wants text", async () => {
  const env = { SHOP_KEY: '{"a":1}', SHOP_N: "5", SHOP_RACK: "07" };
  const schema = z.object({ key: z.string(), n: z.bigint(), rack: z.number() });
  assert.deepEqual(await settings(schema, { env }), { key: '{"a":1}', n: 5n, rack: 7 });
});

test("a number or a boolean is refused where the schema needs a string, also if it would convert", async () => {
  for (const types of [z, z.coerce]) {
    const schema = z.object({ versions: z.array(types.string()) });
    for (
      const source of [
        { text: '{"shop":{"versions":[1.10]}}' },
        { name: "a.yaml", text: "shop:\n  versions: [True]" },
        { name: "a.toml", text: `[shop]\nversions = [${ID}]` },
        { env: { SHOP_VERSIONS: "[1.10]" } },
      ]
    ) await assert.rejects(settings(schema, source), /versions.0 \((file|variable) .*\) must be a string/);
  }
});

async function flagsIn(path, text) {
  const platform = { files: { read: () => Promise.resolve(Buffer.from(`\ufeff${text}`)) } };
  const flags = checkConfig(await readConfig({ values: [path], from: "" }, { platform }), {
    flags: new Map(),
  });
  return [...flags.values()].flatMap(({ values }) => values);
}

test("a flag takes a number in each spelling of the format, and a key keeps its digits", async () => {
  for (
    const [path, text] of Object.entries({
      "a.yaml": 'client_retries: 0x10\renable_tls: False\rserver_metadata: { 1.0: "12e3" }',
      "a.toml": 'client_retries = 1_6\r\nenable_tls = false\r\nserver_metadata = { "1.0" = "12e3" }',
      "a.json": '{"client_retries":16.0,"enable_tls":false,"server_metadata":{"1.0":"12e3"}}',
    })
  ) assert.deepEqual(await flagsIn(path, text), ["16", "false", "1.0=12e3"], path);
});

test("a flag that needs a string refuses a number", async () => {
  for (const text of ["server_version: 1.10", "server_metadata: { release: 1.10 }"]) {
    await assert.rejects(flagsIn("a.yaml", text), /in a.yaml must be a string: write it in quotes/);
  }
});

test("a file of comments is empty, and an error names the mistake without quoting the file", async () => {
  const parse = (path, text) => parseConfig(Buffer.from(text, "latin1"), { path, what: "it" });
  for (const path of ["a.yaml", "a.toml"]) {
    assert.deepEqual({ ...await parse(path, "# later\n") }, {});
  }
  for (
    const [path, text, expected] of [
      ["a.yaml", "db:\n  password: !s3cret\n", /line 2 has a value that begins with ! and needs quotes/],
      ["a.yaml", "db:\n  password: *s3cret\n", /line 2 has a value that begins with \*/],
      ["a.yaml", "db:\n  password: @s3cret\n", /line 2 has a value that needs quotes/],
      ["a.yaml", "db:\n\tpassword: s3cret\n", /line 2 has a tab/],
      ["a.yaml", "a: s3cret\na: 2\n", /line 2 has a name that is there twice/],
      ["a.yaml", "a: s3cret\n---\na: 2\n", /line 2 has the start of a second document/],
      ["a.yaml", "a: 1\nb: s3cret\xe9\n", /it is not UTF-8/],
      ["a.toml", "[db]\npassword = s3cret\n", /it is not TOML: line 2 has a mistake: \w/],
      ["a.json", '{\n"password": s3cret }', /it is not JSON/],
      ["a.json", "", /it is not JSON/],
    ]
  ) {
    const { message } = await parse(path, text).catch((error) => error);
    assert.match(message, expected);
    assert.doesNotMatch(message, /s3cret/);
  }
});

test("a date is ISO text in JSON, YAML and variables", async () => {
  const at = "2026-01-31T01:00:00+01:00";
  for (const schema of [z.object({ at: z.date() }), v.object({ at: v.date() })]) {
    for (
      const source of [
        { text: `{"shop":{"at":"${at}"}}` },
        { name: "a.yaml", text: `shop:\n  at: ${at}` },
        { env: { SHOP_AT: "2026-01-31" } },
      ]
    ) assert.deepEqual(await settings(schema, source), { at: new Date(at) });
    await assert.rejects(settings(schema, { env: { SHOP_AT: "2026-02-30" } }), /at: .*variable SHOP_AT/);
  }
});

test("a boolean may have capital letters, and a text keeps them", async () => {
  const schema = z.object({ open: z.boolean(), full: z.boolean(), word: z.string() });
  const env = { SHOP_OPEN: "TRUE", SHOP_FULL: "False", SHOP_WORD: "TRUE" };
  assert.deepEqual(await settings(schema, { env }), { open: true, full: false, word: "TRUE" });
  assert.deepEqual(["TRUE", "False"].map((text) => parseValue("boolean", [text], "MUON_INSECURE")), [
    true,
    false,
  ]);
});
