// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import manifest from "../../../package.json" with { type: "json" };
import { inMemory } from "../../../testing.ts";
import { loadPackage, PACKAGE_NAMES } from "./packages.ts";

const failing = (message: string) => ({ neededBy: "This", load: () => Promise.reject(new Error(message)) });

test("each package is an optional peer dependency", () => {
  for (const name of PACKAGE_NAMES) assert.equal(manifest.peerDependenciesMeta[name].optional, true);
});

test("a package that is installed but broken is reported with the reason", async () => {
  await assert.rejects(loadPackage("ioredis", failing("Cannot find module 'denque'\nRequire stack")), {
    name: "StartError",
    message: /^This needs the package ioredis, which cannot be loaded \(Cannot find module 'denque'\)\. Run/,
  });
});

test("an empty module that a bundler has put in a package's place counts as missing", async () => {
  const loading = (module) => loadPackage("nsqjs", { neededBy: "This", load: () => Promise.resolve(module) });
  await assert.rejects(loading({ default: {} }), {
    message: /^This needs the package nsqjs\. Run: npm install/,
  });
  for (const module of [{ default() {} }, { default: { Reader: 1 } }, { default: {}, Reader: 1 }]) {
    assert.equal(await loading(module), module);
  }
});

test("a package that is passed in is not imported, as a module or as its default export", async () => {
  const [yaml, postgres] = [{ parse() {} }, () => {}];
  createService({ ...inMemory(), packages: { yaml } });
  await using _ = await connect({ ...inMemory(), packages: { postgres } });
  assert.equal(await loadPackage("yaml", failing("imported")), yaml);
  assert.equal((await loadPackage<{ default: unknown }>("postgres", failing("imported"))).default, postgres);
});

test("a wrong name or value is refused", () => {
  const create = (packages: unknown) => () => createService({ packages: packages as never });
  assert.throws(create({ ioreds: {} }), /Unknown package "ioreds".*ioredis/);
  assert.throws(create({ jose: "jose" }), /packages\["jose"\] must be the module/);
  assert.throws(create("jose"), /"packages" of createService must be an object/);
});

test("ioredis 5, which has no option protocol, is refused at the start", async () => {
  class Redis {
    options = {};
  }
  const options = { ...inMemory(), broker: "redis", packages: { ioredis: { Redis } } };
  await assert.rejects(connect(options), /needs ioredis 6 or later/);
});
