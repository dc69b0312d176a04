// test: own process
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "../../../mod.ts";
import manifest from "../../../package.json" with { type: "json" };
import { inMemory } from "../../../testing.ts";
import {
  checkVersionsWith,
  loadPackage,
  PACKAGE_NAMES,
  PACKAGE_RANGES,
  providePackages,
} from "./packages.ts";

const failing = (message: string) => ({ neededBy: "This", load: () => Promise.reject(new Error(message)) });

test("each package is an optional peer dependency, with the range that muon checks", () => {
  for (const name of PACKAGE_NAMES) {
    assert.equal(manifest.peerDependenciesMeta[name].optional, true);
    assert.equal(PACKAGE_RANGES[name], manifest.peerDependencies[name]);
  }
});

test("each peer range is closed, and lists its floors in order", () => {
  for (const range of Object.values(manifest.peerDependencies)) {
    const floors = range.split(" || ");
    for (const floor of floors) assert.match(floor, /^\^\d+(\.\d+\.\d+)?$/);
    assert.deepEqual(floors, floors.toSorted(new Intl.Collator("en", { numeric: true }).compare));
  }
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

test("no export of a package is read, because a getter may print a warning", async () => {
  const module = Object.defineProperty({ default: {} }, "Promise", { enumerable: true, get: assert.fail });
  assert.equal(
    await loadPackage("ioredis", { neededBy: "This", load: () => Promise.resolve(module) }),
    module,
  );
});

test("a version below the range is refused before its import", async () => {
  const load = (name, version) => {
    checkVersionsWith(() => Promise.resolve(version));
    return loadPackage(name, { neededBy: "This", load: () => Promise.resolve("loaded") });
  };
  for (const version of ["2.20.0", "2.20.1", "2.100.0", "3.0.0", "10.0.0", "2.20.0-rc.1", undefined]) {
    assert.equal(await load("@platformatic/kafka", version), "loaded", version);
  }
  for (const version of ["2.19.9", "2.3.0", "1.35.0"]) {
    await assert.rejects(load("@platformatic/kafka", version), {
      name: "StartError",
      message: `This needs @platformatic/kafka 2.20.0 or later, but ${version} is installed. ` +
        "Run: npm install @platformatic/kafka@2 (for a binary or a bundle, then build it again)",
    });
  }
  assert.equal(await load("bson", "7.0.0"), "loaded");
  await assert.rejects(load("bson", "6.10.4"), /needs bson 7\.0\.0 or later.* bson@8 /);
  await assert.rejects(load("nsqjs", "0.12.0"), /needs nsqjs 0\.13\.0 or later.* nsqjs@0\.13 /);
  await assert.rejects(load("node-zookeeper-client", "1.1.1"), /1\.1\.3 or later/);
});

test("a package that is passed in is used whichever version is installed", async () => {
  checkVersionsWith(() => Promise.resolve("5.0.0"));
  const ioredis = { Redis: class {} };
  providePackages({ ioredis });
  assert.equal(await loadPackage("ioredis", failing("imported")), ioredis);
});
