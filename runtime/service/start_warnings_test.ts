import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, jsonLogger, Method, Service, system, valueKey } from "../../mod.ts";
import { allow, allowAnyone, allowPublic, describeGuard } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { utf8 } from "../util/bytes.ts";

const BANK = '{ "namespace": "bank" }';
const STARTS = {
  connect: async (options) => await (await connect(options))[Symbol.asyncDispose](),
  run: (options) =>
    createService({ ...options, name: "a", afterStart: (service) => void service.stop() }).run(),
};

async function warnsOfProject(start, { text = BANK, options = {}, ...own }) {
  const [lines, reads, machine] = [[], [], await system()];
  const read = (path) => (reads.push(path), Promise.resolve(utf8(text)));
  const platform = { ...machine.platform, args: [], exit() {}, inodeOf: () => 1, files: { read }, ...own };
  const log = jsonLogger((line) => lines.push(line));
  await start({
    registry: "memory",
    broker: "memory",
    transport: "memory",
    system: { ...machine, platform },
    log,
    ...options,
  });
  // On Deno, `inodeOf` finds nothing where a read would prompt.
  if (own.inodeOf !== undefined) assert.ok(!reads.includes("muon.json"));
  return /warn.*no namespace.*muon\.json/.test(lines.join());
}

for (const [name, start] of Object.entries(STARTS)) {
  test(`${name} warns only if it has no namespace, and muon.json names one`, async () => {
    assert.equal(await warnsOfProject(start, {}), true);
    for (
      const quiet of [
        ...["{}", "{", "null", '{ "namespace": "" }'].map((text) => ({ text })),
        { options: { namespace: "other" } },
        { options: { sandbox: (system) => system } },
        { env: (variable) => variable === "MUON_NAMESPACE" ? "staging" : undefined },
        { inodeOf: () => undefined },
        ...name === "run" ? [{ args: ["--namespace="] }] : [],
      ]
    ) assert.equal(await warnsOfProject(start, quiet), false, JSON.stringify(quiet));
  });
}

test("the start warns of an allowPublic behind a guard of the class or the process", async () => {
  const own = (optional) => describeGuard((next) => next, { accepts: ["basic"], optional });
  const guards = [[allow("*"), true], [allowAnyone, true], [own(false), true], [own(true), false], [
    allowPublic,
    false,
  ]];
  for (const [guard, warns] of guards) {
    for (const [ofClass, interceptors] of [[[guard], []], [[], [guard]]]) {
      @Service("users", { interceptors: ofClass })
      class Users {
        @Method({ interceptors: [allowPublic] })
        login() {}

        @Method()
        me() {}
      }
      const lines = [];
      const log = jsonLogger((line) => lines.push(line));
      await using service = createService({ ...inMemory({ isolated: true }), log, interceptors }).handle(
        Users,
      );
      await service.start();
      assert.equal(/allowPublic has no effect.*"methods":"login"/.test(lines.join()), warns);
    }
  }
});

async function warningsAtStart(served) {
  const lines = [];
  const log = jsonLogger((line) => lines.push(JSON.parse(line)));
  await using service = createService({ ...inMemory({ isolated: true }), log }).handle(served);
  await service.start();
  return lines.filter(({ level }) => level === "warn");
}

test("the warning about open methods knows a guard with a description", async () => {
  const own = describeGuard((next) => next, { accepts: ["basic"] });
  const openMethods = async (ofClass, first, second) => {
    @Service("incidents", { interceptors: ofClass })
    class Incidents {
      @Method({ interceptors: first })
      first() {}

      @Method({ interceptors: second })
      second() {}
    }
    return (await warningsAtStart(Incidents)).flatMap(({ methods }) => methods ?? []);
  };
  assert.deepEqual(await openMethods([], [own], [(next) => next]), ["second"]);
  assert.deepEqual(await openMethods([], [own], [allowPublic]), []);
  assert.deepEqual(await openMethods([own], [allow("*")], []), []);
  assert.deepEqual(await openMethods([], [], []), []);
});

test("the start warns once of each valueKey whose default a call can change", async () => {
  @Service("shop")
  class Shop {
    @Method({ interceptors: [allow("*")] })
    list() {}
  }
  const warned = async () => (await warningsAtStart(Shop)).flatMap(({ key }) => key ?? []);
  await warned();
  const changeable = { array: [], map: new Map(), set: new Set(), "frozen map": Object.freeze(new Map()) };
  const others = { frozen: Object.freeze([]), later: [], text: "", none: undefined, object: {} };
  const createKeys = () => Object.entries({ ...changeable, ...others }).map((entry) => valueKey(...entry));
  createKeys();
  Object.freeze(others.later);
  assert.deepEqual(await warned(), Object.keys(changeable));
  createKeys();
  assert.deepEqual(await warned(), []);
});
