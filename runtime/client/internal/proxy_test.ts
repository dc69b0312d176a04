import assert from "node:assert/strict";
import { test } from "node:test";
import { format, inspect } from "node:util";
import { type Client, RESERVED_MEMBERS } from "../../base/model/call.ts";
import type { ServiceDefinition } from "../../base/model/definition.ts";
import { createProxy } from "./proxy.ts";

interface Greeter {
  hello(): string;
  find(): string;
}

const definition: ServiceDefinition<Greeter> = {
  name: "greeter",
  version: "1.0.0",
  handler: "Greeter",
  metadata: {},
  forward: [],
  endpoints: [{ name: "Greeter.Hello", member: "hello", idempotent: true }],
  subscriptions: [],
};

/** A client, and the endpoints that it calls. */
function client(
  service: string | ServiceDefinition<Greeter>,
): { greeter: Client<Greeter>; called: string[] } {
  const called: string[] = [];
  const greeter = createProxy<Greeter>(service, (member) => () => called.push(member));
  return { greeter, called };
}

for (const service of ["greeter", definition]) {
  const how = typeof service === "string" ? "a name" : "a definition";

  test(`a client made from ${how} is printed, compared and awaited without a call`, async () => {
    const { greeter, called } = client(service);
    assert.equal(`${greeter}`, "[object Object]");
    assert.equal(greeter + "", "[object Object]");
    assert.equal(Object.prototype.hasOwnProperty.call(greeter, "hello"), false);
    assert.equal(typeof inspect(greeter, { showProxy: false }), "string");
    assert.equal(typeof format("%s %o", greeter, greeter), "string");
    assert.equal(JSON.stringify(greeter), "{}");
    assert.notDeepEqual(greeter, { hello: 1 });
    assert.equal(await greeter, greeter);
    assert.deepEqual(called, []);
  });

  test(`a client made from ${how} has no member that a library would call`, () => {
    const { greeter, called } = client(service);
    const members = greeter as unknown as Record<PropertyKey, unknown>;
    const ofObjects = new Set(Object.getOwnPropertyNames(Object.prototype));
    for (
      const name of [
        ...RESERVED_MEMBERS,
        "$$typeof",
        "@@__IMMUTABLE_ITERABLE__@@",
        "__v_isRef",
        "_isMockFunction",
      ]
    ) {
      if (ofObjects.has(name) && name !== "constructor") {
        assert.equal(members[name], Reflect.get({}, name), name);
      } else assert.equal(members[name], undefined, name);
    }
    for (const symbol of [Symbol.iterator, Symbol.asyncDispose, Symbol.for("nodejs.util.inspect.custom")]) {
      assert.equal(members[symbol], undefined);
    }
    greeter.hello();
    assert.deepEqual(called, ["hello"]);
  });
}

test("a client made from a definition has the members that are defined, and no other", () => {
  assert.equal(typeof client(definition).greeter.hello, "function");
  assert.equal(client(definition).greeter.find, undefined);
  assert.equal(typeof client("greeter").greeter.find, "function");
});

test("a client that was frozen, as by a store, goes on making calls", () => {
  const { greeter, called } = client("greeter");
  Object.freeze(greeter).hello();
  greeter.hello();
  assert.deepEqual(called, ["hello", "hello"]);
});

test("a client that a NestJS factory provides is injected and survives start and stop without a call", async () => {
  const { greeter, called } = client("greeter");
  const factory = () => Promise.resolve(greeter);
  // What @nestjs/core 11 does with it: await it, look for hooks, and scan it for decorated methods.
  const instance: object = await factory();
  assert.equal(instance, greeter);
  const hooks = ["onModuleInit", "onApplicationBootstrap", "onModuleDestroy", "beforeApplicationShutdown"];
  for (const hook of [...hooks, "onApplicationShutdown"]) {
    assert.notEqual(typeof Reflect.get(instance, hook), "function");
  }
  assert.equal(Reflect.get(instance, "constructor"), undefined);
  let prototype = Object.getPrototypeOf(instance);
  for (; prototype !== null && prototype !== Object.prototype; prototype = Object.getPrototypeOf(prototype)) {
    for (const name of Object.getOwnPropertyNames(prototype)) {
      const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
      assert.notEqual(typeof descriptor?.value, "function", name);
    }
  }
  assert.deepEqual(called, []);
  greeter.hello();
  assert.deepEqual(called, ["hello"]);
});

test("a test may replace a method of a client, and restore it", () => {
  const { greeter, called } = client("greeter");
  const methods = greeter as unknown as Record<string, () => unknown>;
  // `vi.spyOn` looks for the method on the prototypes, `jest.spyOn` reads and assigns it.
  const found = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(methods), "hello");
  assert.equal(typeof found?.value, "function");
  const original = methods.hello!;
  methods.hello = () => "mocked";
  assert.equal(greeter.hello(), "mocked");
  delete methods.hello;
  greeter.hello();
  methods.hello = original;
  greeter.hello();
  assert.deepEqual(called, ["hello", "hello"]);
});
