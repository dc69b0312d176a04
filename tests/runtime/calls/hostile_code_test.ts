import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  connect,
  createService,
  type LogFields,
  type Logger,
  type Mesh,
  MuonError,
  SILENT,
} from "../../../mod.ts";
import type { EndpointDefinition } from "../../../runtime/base/model/definition.ts";
import type { AnySchema } from "../../../runtime/base/schema/schema.ts";

const fail = () => {
  throw new Error("do not read me");
};

function revoked(): object {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

function ring(): Error {
  const error = new Error("ring");
  return Object.assign(error, { cause: error, request: { error } });
}

/** What a handler may throw, each made anew. */
const THROWN: Readonly<Record<string, () => unknown>> = {
  "a revoked proxy": revoked,
  "a proxy whose traps throw": () =>
    new Proxy(new Error(), { get: fail, has: fail, getPrototypeOf: fail, ownKeys: fail }),
  "an object without a text": () => ({ toString: fail }),
  "an error whose message throws": () => Object.defineProperty(new Error(), "message", { get: fail }),
  "an error that is its own cause": ring,
  "an error with a broken cause": () => new Error("x", { cause: revoked() }),
  "several errors, one of them broken": () => new AggregateError([revoked()], "x"),
  "a frozen error": () => Object.freeze(new Error("x")),
  "null": () => null,
  "a MuonError with another status": () => Object.assign(new MuonError("aborted", "x"), { status: "none" }),
  "a MuonError with a detail that throws": () =>
    new MuonError("internal", "x", {
      details: [{
        type: "x",
        get value() {
          return fail();
        },
      }],
    }),
};

/** What a schema may do. */
const SCHEMAS: Readonly<Record<string, () => unknown>> = {
  "throws": () => {
    throw revoked();
  },
  "rejects": () => Promise.reject(null),
  "returns null": () => null,
  "returns an issue that is none": () => ({ issues: [null] }),
  "never settles": () => new Promise(() => {}),
};

const schemaOf = (validate: () => unknown) =>
  ({ "~standard": { version: 1, vendor: "own", validate } }) as unknown as AnySchema;

const endpoint = (member: string, more: Partial<EndpointDefinition> = {}) => ({
  name: `Hostile.${member}`,
  member,
  idempotent: false,
  ...more,
});
const definition = {
  name: "hostile",
  version: "1",
  handler: "Hostile",
  metadata: {},
  forward: [],
  subscriptions: [],
  endpoints: [
    endpoint("Ping"),
    endpoint("Throws"),
    endpoint("Rejects"),
    endpoint("Streams", { kind: "server" }),
    ...Object.values(SCHEMAS).flatMap((validate, n) => [
      { ...endpoint("Ping", { input: schemaOf(validate) }), name: `Hostile.Input${n}` },
      { ...endpoint("Ping", { output: schemaOf(validate) }), name: `Hostile.Output${n}` },
    ]),
  ],
};
const implementation = {
  Ping: () => "pong",
  Throws(what: string) {
    throw THROWN[what]!();
  },
  async Rejects(what: string) {
    await undefined;
    throw THROWN[what]!();
  },
  async *Streams(what: string) {
    yield 1;
    throw THROWN[what]!();
  },
};

const logged: (LogFields | undefined)[] = [];
const log: Logger = { ...SILENT, error: (_, fields) => void logged.push(fields), with: () => log };

describe("a service whose code misbehaves", () => {
  const options = { registry: "memory", broker: "memory" } as const;
  const service = createService({ ...options, log }).handle(definition, implementation);
  const meshes: Mesh[] = [];

  before(async () => {
    await service.start();
    for (const transport of ["ws", "http", "mucp", "grpc"]) {
      meshes.push(await connect({ ...options, log: SILENT, transport }));
    }
  });
  after(async () => {
    await Promise.all(meshes.map((mesh) => mesh[Symbol.asyncDispose]()));
    await service.stop();
  });

  /** The status of a call that fails, over each transport. */
  async function statuses(name: string, input: unknown, timeout?: number): Promise<unknown[]> {
    const streams = name === "Hostile.Streams";
    return await Promise.all(
      meshes.slice(0, streams ? 2 : 3).map(async (mesh) => {
        try {
          const call = mesh.call("hostile", name, input, timeout === undefined ? {} : { timeout });
          if (streams) { for await (const _ of call); }
          else await call;
          return "no error";
        } catch (error) {
          return (error as MuonError).status;
        }
      }),
    );
  }

  for (const what of Object.keys(THROWN)) {
    test(`answers a handler that throws ${what} with an error, and logs it`, async () => {
      for (const member of ["Throws", "Rejects", "Streams"]) {
        logged.length = 0;
        const found = await statuses(`Hostile.${member}`, what);
        assert.deepEqual([...new Set(found)], ["internal"], member);
        assert.equal(logged.length, found.length, member);
      }
      assert.equal(await meshes[0]!.call("hostile", "Hostile.Ping"), "pong");
    });
  }

  for (const [n, what] of Object.keys(SCHEMAS).entries()) {
    test(`lets nothing pass when a schema ${what}`, async () => {
      const late = what === "never settles";
      for (const side of ["Input", "Output"]) {
        const found = await statuses(`Hostile.${side}${n}`, 1, late ? 100 : undefined);
        assert.deepEqual([...new Set(found)], [late ? "deadline_exceeded" : "internal"], side);
      }
    });
  }
});

test("a custom thenable of a handler or a schema is awaited, even if its then returns nothing", async () => {
  /** As some query builders are. */
  const later = (value: unknown) => ({
    then(resolve: (value: unknown) => void) {
      queueMicrotask(() => resolve(value));
    },
  });
  const even = {
    "~standard": {
      version: 1,
      vendor: "own",
      validate: (value: unknown) =>
        later(Number(value) % 2 === 0 ? { value } : { issues: [{ message: "odd" }] }),
    },
  } as unknown as AnySchema;
  const half = {
    name: "Half.Of",
    member: "of",
    idempotent: false,
    input: even,
    output: even,
  };
  const options = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(options).handle(
    {
      name: "half",
      version: "1.0.0",
      handler: "Half",
      metadata: {},
      forward: [],
      endpoints: [half],
      subscriptions: [],
    },
    { of: (value: number) => later(value / 2) },
  );
  await service.start();
  await using mesh = await connect(options);
  const call = (input: number) => Promise.resolve(mesh.call("half", "Half.Of", input));
  assert.equal(await call(4), 2);
  await assert.rejects(call(3), { status: "invalid_argument" });
  await assert.rejects(call(2), { status: "internal" });
});
