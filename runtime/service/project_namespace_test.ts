import assert from "node:assert/strict";
import { posix } from "node:path";
import { test } from "node:test";
import { connect, createService, system } from "../../mod.ts";
import { utf8 } from "../base/util/bytes.ts";

const BANK = '{ "namespace": "bank" }';
const STARTS = {
  connect: async (options) => await (await connect(options))[Symbol.asyncDispose](),
  run: (options) =>
    createService({ ...options, name: "a", afterStart: (service) => void service.stop() }).run(),
};

/** Starts a process in `/bank/scripts/old`, and returns the text of its failure. */
async function failureOf(start, { files = { "/bank/muon.json": BANK }, options = {}, ...own }) {
  const [errors, machine] = [[], await system()];
  const absolute = (path) => posix.resolve("/bank/scripts/old", path);
  const platform = {
    ...machine.platform,
    args: [],
    exit() {},
    writeError: (text) => errors.push(text),
    inodeOf: (path) => path === "." || absolute(path) in files ? 1 : undefined,
    files: { absolute, read: (path) => Promise.resolve(utf8(files[path])) },
    ...own,
  };
  const parts = { registry: "memory", broker: "memory", transport: "memory", logLevel: "error" };
  await start({ ...parts, system: { ...machine, platform }, ...options })
    .catch((error) => errors.push(error.message));
  return errors.join();
}

for (const [name, start] of Object.entries(STARTS)) {
  test(`${name} fails without a namespace in or below the folder of a project that has one`, async () => {
    for (const path of ["/bank/scripts/old/muon.json", "/bank/muon.json", "/muon.json"]) {
      for (const text of [BANK, `\uFEFF${BANK}\r\n`]) {
        const failure = await failureOf(start, { files: { [path]: text } });
        assert.match(failure, new RegExp(`has no namespace.* in ${path}\\. Pass \\{ namespace: .{1,2}bank`));
      }
    }
    assert.match(await failureOf(start, { files: { "/bank/muon.json": "{" } }), /\/bank\/muon\.json/);
  });

  test(`${name} fails without a namespace if its file is in a project, wherever it is started`, async () => {
    for (const others of [{}, { "/bank/muon.json": "{}" }]) {
      const failure = await failureOf(start, {
        files: { ...others, "/shop/muon.json": '{ "namespace": "shop" }' },
        entryFolder: () => "/shop/scripts",
        inodeOf: (path) =>
          /^(\.|\/shop\/scripts)$/.test(path) ||
            posix.resolve("/bank/scripts/old", path) in { ...others, "/shop/muon.json": 1 }
            ? 1
            : undefined,
      });
      assert.match(failure, /has no namespace.* in \/shop\/muon\.json/);
    }
  });

  test(`${name} succeeds if it has a namespace, or wants none, or its project has none`, async () => {
    const accepted = [
      { files: {} },
      ...["{}", '{ "namespace": "" }'].map((text) => ({
        files: { "/bank/scripts/muon.json": text, "/bank/muon.json": BANK },
      })),
      { options: { namespace: "other" } },
      { options: { sandbox: (system) => system } },
      { env: (variable) => variable === "MUON_NAMESPACE" ? "staging" : undefined },
      // On Deno, `inodeOf` finds nothing where a read would prompt.
      { inodeOf: () => undefined },
      { inodeOf: () => assert.fail("the working directory is deleted") },
      ...name === "run" ? [{ args: ["--namespace="] }] : [],
    ];
    for (const process of accepted) {
      assert.equal(await failureOf(start, process), "", JSON.stringify(process));
    }
  });
}
