import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { edge, Service } from "../../../edge/mod.ts";
import { connect, createService, SILENT, type Topic } from "../../../mod.ts";

@Service("greeter")
class Greeter {}

/** Each way in, given options that no compiler would let through. */
const WAYS: Readonly<Record<string, (options: object) => Promise<unknown>>> = {
  connect: (options) => connect(options),
  // deno-lint-ignore require-await -- what it throws rejects
  createService: async (options) => createService(options),
  edge: (options) => edge(Greeter, options).fetch(new Request("http://edge/greeter.Greeter/Hello")),
};

for (const [of, give] of Object.entries(WAYS)) {
  describe(of, () => {
    test("an unknown option is an error that lists the known ones", async () => {
      await assert.rejects(give({ regstry: "memory" }), (error) => {
        assert.ok(error instanceof TypeError);
        assert.match(
          error.message,
          new RegExp(
            `^Unknown option "regstry" of ${of}; there are namespace, registry, .*; did you mean "registry"\\?$`,
          ),
        );
        return true;
      });
      await assert.rejects(give({ toString: () => "" }), /Unknown option "toString"/);
    });

    test("a part that lacks a method is an error that names the method", async () => {
      await assert.rejects(
        give({ selector: { name: "x" } }),
        /^TypeError: The selector that is given has no method "pick"/,
      );
      await assert.rejects(
        give({ registry: { name: "x", register() {}, deregister() {}, getService() {}, watch() {} } }),
        /The registry that is given has no method "listServices"; it must have register, /,
      );
      await assert.rejects(
        give({ broker: { publish() {} } }),
        /The broker that is given has no method "subscribe"/,
      );
      await assert.rejects(
        give({ registry: 5 }),
        /Option "registry" must be a name or an object: .* 5/,
      );
      for (const log of ["info", {}, false]) {
        await assert.rejects(give({ log }), /Option "log" of .* must be a Logger, and has no method "debug"/);
      }
      if (of === "edge") return;
      await assert.rejects(give({ transport: {} }), /The transport that is given has no method "speaks"/);
    });
  });
}

test("a service rejects undefined schemas and parts instead of ignoring them", async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  // Bundlers can leave an import undefined if two files import each other.
  const missing = undefined as never;
  const definition = { name: "a", version: "1", handler: "A", metadata: {}, forward: [], subscriptions: [] };
  const endpoint = { name: "A.B", member: "b", idempotent: false };
  const service = () => createService({ ...memory, name: "a" });
  const b = () => {};
  for (const field of ["input", "output"]) {
    assert.throws(
      () => service().handle({ ...definition, endpoints: [{ ...endpoint, [field]: missing }] }, { b }),
      new RegExp(`Cannot serve "a": A.B: ${field} must be a Standard Schema .* undefined`),
    );
  }
  assert.throws(
    () => service().subscribe("t", b, { everyNode: true, input: missing }),
    /subscribe to "t": input must be/,
  );
  assert.throws(
    () => service().subscribe({ name: "t", schema: missing }, b, { everyNode: true }),
    /subscribe to "t": schema must be/,
  );
  assert.throws(
    () => service().subscribe(missing, b, { everyNode: true }),
    /Topic name must be .* undefined/,
  );
  for (const name of ["filters", "weights", "codecs"]) {
    assert.throws(
      () => createService({ ...memory, [name]: [missing] }),
      new RegExp(`${name}\\[0\\] must have a method .* undefined`),
    );
  }
  await using mesh = await connect(memory);
  await assert.rejects(
    mesh.publish({ name: "t", schema: missing } as Topic, 1),
    /publish on "t": schema must be/,
  );
  await assert.rejects(mesh.publish(missing, 1), /Topic name must be .* undefined/);
});

describe("options with options of their own", () => {
  for (
    const [option, value, message] of [
      [
        "policy",
        { timout: 5 },
        /Unknown option "timout" of policy; there are timeout, .*; did you mean "timeout"\?$/,
      ],
      ["policy", 5, /The options of policy must be an object with timeout, .* current value is 5$/],
      ["policy", { timeout: "5" }, /policy\.timeout must be a number above 0: current value is "5"$/],
      ["limits", { maxMesage: 5 }, /Unknown option "maxMesage" of limits; .* did you mean "maxMessage"\?$/],
    ] as const
  ) {
    test(`${option} ${JSON.stringify(value)} is refused`, async () => {
      for (const give of Object.values(WAYS)) await assert.rejects(give({ [option]: value }), message);
    });
  }
  test("the options ejection and tls are checked where they exist", async () => {
    for (const give of [WAYS.connect!, WAYS.createService!]) {
      await assert.rejects(give({ ejection: { baseTme: 5 } }), /"baseTme" of ejection; .* "baseTime"\?$/);
      await assert.rejects(give({ tls: { crt: "x" } }), /"crt" of tls; there are ca, cert, key, clientCa/);
      await assert.rejects(give({ tls: { ca: 5 } }), /tls\.ca must be a string in PEM: current value is 5/);
      await assert.rejects(
        give({ renewTls: () => ({}), registry: "memory" }).then(start),
        /"renewTls" needs "tls"/,
      );
    }
  });
});

/** A service reads some options when it starts. */
async function start(made: unknown): Promise<void> {
  const service = made as { handle?(target: object): { start(): Promise<void> } };
  await service.handle?.(Greeter).start();
}

test("an option with a value of the wrong type is rejected before anything starts", () => {
  for (
    const [options, message] of [
      [{ stopTimeout: "5" }, /Option "stopTimeout" of createService must be a number: current value is "5"/],
      [{ checks: { db: 5 } }, /checks\.db must be a function: current value is 5/],
      [{ checks: [() => true] }, /checks must be an object of functions by name: current value is an array/],
      [{ metadata: { zone: 5 } }, /metadata\.zone must be a string: current value is 5/],
      [{ ops: "no" }, /"ops" of createService must be a boolean: current value is "no"/],
      [{ logLevel: "verbose" }, /"logLevel" .* must be "debug" or "info" .* current value is "verbose"/],
      [{ system: {} }, /"system" of createService must be what `await system\(\)` gives/],
      ["memory", /The options of createService must be an object: current value is "memory"/],
    ] as const
  ) assert.throws(() => createService(options as object), message);
});

test("client() refuses a wrong service name, and names definitionOf for a class", async () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using mesh = await connect(memory);
  for (const caller of [mesh, createService(memory)]) {
    // deno-lint-ignore no-explicit-any -- what no compiler would let through
    const client = (service: any) => () => caller.client(service);
    assert.throws(
      client(undefined),
      /service's name, .* definitionOf\(Greeter\): current value is undefined$/,
    );
    assert.throws(client(Greeter), /current value is the function Greeter$/);
    assert.throws(client({ name: "greeter" }), /current value is an object$/);
  }
  await assert.rejects(
    mesh.publish("happened", 1, { requird: true } as object),
    /Unknown option "requird" of publish; there are .*; did you mean "required"\?$/,
  );
  await assert.rejects(
    mesh.publish("happened", 1, { signal: 5 } as object),
    /"signal" of publish must be an AbortSignal: current value is 5/,
  );
  assert.throws(
    () => createService(memory).subscribe("happened", () => {}, { queu: "x" } as object),
    /Unknown option "queu" of subscribe; .*; did you mean "queue"\?$/,
  );
});

test("the error for an incomplete definition names what is missing", () => {
  const definition = {
    name: "a",
    version: "1",
    handler: "A",
    metadata: {},
    forward: [],
    endpoints: [{ name: "A.B", member: "b", idempotent: false }],
    subscriptions: [],
  };
  const handle = (part: object) => () =>
    createService({ log: SILENT }).handle({ ...definition, ...part }, { b: () => {} });
  for (const list of ["subscriptions", "endpoints", "forward"]) {
    assert.throws(
      handle({ [list]: undefined }),
      new RegExp(`^TypeError: The definition of service "a" needs "${list}", an array .* undefined$`),
    );
  }
  assert.throws(handle({ version: 1 }), /needs "version", a string: current value is 1$/);
  assert.throws(handle({ endpoints: [{ name: "A.B" }] }), /needs endpoints\[0\]\.member, a string/);
  assert.throws(handle({ subscriptions: [null] }), /needs subscriptions\[0\]\.topic, a string/);
  handle({})();
});
