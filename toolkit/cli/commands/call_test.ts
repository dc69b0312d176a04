import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, Method, Service } from "../../../mod.ts";
import { checkFields } from "../../inspect/unknown_fields.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { commandDoor, IN_PROCESS } from "../../../tests/support/entry_points.ts";

@Service("catalog")
class Catalog {
  @Method({ input: z.object({ cents: z.int(), at: z.date() }) })
  add({ cents, at }) {
    return `${cents + 1} ${at.getUTCFullYear()}`;
  }
}

test("--node with a URL calls a port that no registry lists, but not for a guest", async () => {
  await using service = createService({ ...IN_PROCESS, namespace: "shop" }).handle(Catalog);
  await service.start();
  const input = `cents=900 at=2020-01-01T00:00:00Z --node ws://${service.address}`;
  const call = (words) => runMuon(`call ${words}`, { code: IN_PROCESS });
  assert.equal(await call(`catalog add ${input}`), '"901 2020"\n');
  assert.match(await call(`catalog ad ${input}`), /Did you mean add/);
  assert.match(await call(`orders add ${input}`), /orders[^]*exit 1/);
  assert.match(await call("catalog add --node ws://"), /Address must be/);

  await using sidecar = await commandDoor("sidecar");
  assert.match(
    await call(`catalog add ${input} --proxy_address ${sidecar.address}`),
    /No node of service "catalog"/,
  );
});

test("an unknown field at any depth is refused before the call", async () => {
  const calls = [];
  const Purge = z.object({
    dryRun: z.boolean().optional(),
    shelves: z.array(z.object({ keepNew: z.boolean().optional() })).optional(),
    labels: z.record(z.string(), z.string()).optional(),
    extra: z.looseObject({ a: z.int().optional() }).optional(),
    any: z.unknown().optional(),
  });
  @Service("stock")
  class Stock {
    @Method({ input: Purge })
    purge(input) {
      calls.push(input);
    }

    @Method({ input: Purge, kind: "client" })
    async purgeAll(inputs) {
      for await (const input of inputs) calls.push(input);
    }
  }
  await using service = createService(IN_PROCESS).handle(Stock);
  await service.start();
  const call = (method, input) => runMuon(`call stock ${method} '${input}'`, { code: IN_PROCESS });
  for (const method of ["purge", "purgeAll"]) {
    assert.match(await call(method, "dry_run=true"), /no field dry_run; did you mean dryRun[^]*exit 2/);
    assert.match(
      await call(method, '{"shelves":[{},{"kepNew":true}]}'),
      /no field shelves.1.kepNew;[^]*exit 2/,
    );
  }
  assert.deepEqual(calls, []);
  const input = { shelves: [{ keepNew: true }], labels: { a: "b" }, extra: { b: 1 }, any: { c: { d: 1 } } };
  await call("purge", JSON.stringify(input));
  assert.deepEqual(calls, [input]);
});

test("a name with dots sets an inner field, and a preprocess may read any field", async () => {
  const Name = z.object({ name: z.string() });
  const renamed = (schema) => z.preprocess(({ title, ...rest }) => ({ name: title, ...rest }), schema);
  @Service("notes")
  class Notes {
    @Method({
      input: z.object({
        meta: z.any(),
        at: z.object({ line: z.int() }).optional(),
        "at.most": z.int().optional(),
      }),
    })
    add(input) {
      return input;
    }
    @Method({ input: renamed(Name) })
    rename(input) {
      return input;
    }
    @Method({ input: z.object({ old: renamed(Name.nullable()), new: Name.optional() }) })
    move(input) {
      return input;
    }
  }
  await using service = createService(IN_PROCESS).handle(Notes);
  await service.start();
  const call = (words) => runMuon(`call notes ${words} --json`, { code: IN_PROCESS });
  assert.equal(
    await call("add meta.x=1 meta.y.z:=2 at.line=3 at.most=4"),
    '{"meta":{"x":"1","y":{"z":2}},"at":{"line":3},"at.most":4}\n',
  );
  assert.match(await call("add meta=a meta.x=1"), /meta.x is given twice/);
  assert.match(await call("add meta.x=1 meta=a"), /meta is given twice/);
  await call("add meta.__proto__.polluted=1");
  assert.equal({}.polluted, undefined);
  assert.equal(await call("rename title=a"), '{"name":"a"}\n');
  assert.equal(await call("move old.title=a"), '{"old":{"name":"a"}}\n');
  assert.match(await call("move old.title=a new.title=b"), /no field new.title/);
});

test("an object that does not list all its fields takes any field", () => {
  const listed = { type: "object", properties: { a: {} } };
  for (
    const schema of [{ type: "object" }, { type: "string" }, { ...listed, additionalProperties: true }, {
      ...listed,
      patternProperties: { b: {} },
    }]
  ) {
    assert.doesNotThrow(() => checkFields({ b: 1 }, schema));
  }
  assert.throws(() => checkFields({ b: 1 }, listed), /no field b/);
});

test("a call goes only to a version that knows all its fields", async () => {
  await using nodes = new AsyncDisposableStack();
  for (const [version, fields] of [["1", { old: z.int().optional() }], ["2", { dryRun: z.boolean() }]]) {
    @Service("stock", { version })
    class Stock {
      @Method({ input: z.object(fields) })
      purge() {
        return version;
      }
    }
    const node = nodes.use(createService({ ...IN_PROCESS, id: `node${version}` }).handle(Stock));
    await node.start();
  }
  const call = (words) => runMuon(`call stock purge ${words}`, { code: IN_PROCESS });
  for (let count = 0; count < 16; count++) assert.equal(await call("dryRun=true"), '"2"\n');
  assert.match(await call("dryRun=true --node node1"), /no field dryRun/);
  assert.equal(await call("old=1 --node node1"), '"1"\n');
});

test("a set is typed as a list, and a map as an object or as pairs", async () => {
  const Tree = z.set(z.lazy(() => Tree));
  const Input = z.object({
    days: z.set(z.date()),
    groups: z.map(z.string(), z.set(z.bigint())),
    byId: z.map(z.int(), z.object({ name: z.string() })),
    either: z.union([z.set(z.int()), z.array(z.int())]),
    tree: Tree,
  }).partial();
  const calls = [];
  @Service("bags")
  class Bags {
    @Method({ input: Input })
    put(input) {
      calls.push(input);
    }

    @Method({ input: z.set(z.string()) })
    whole(input) {
      calls.push(input);
    }
  }
  await using service = createService(IN_PROCESS).handle(Bags);
  await service.start();
  const call = (method, input) => runMuon(`call bags ${method} '${input}'`, { code: IN_PROCESS });
  await call(
    "put",
    '{"days":["2030-01-31"],"groups":{"a":[1]},"byId":[[7,{"name":"x"}]],"either":[1],"tree":[]}',
  );
  await call("whole", '["a"]');
  assert.match(await call("put", '{"byId":[[7,{"nam":"x"}]]}'), /no field byId.0.1.nam/);
  assert.match(await call("put", '{"byId":[7]}'), /does not fit its schema: byId/);
  assert.deepEqual(calls, [{
    days: new Set([new Date("2030-01-31")]),
    groups: new Map([["a", new Set([1n])]]),
    byId: new Map([[7, { name: "x" }]]),
    either: [1],
    tree: new Set(),
  }, new Set(["a"])]);
  await call("put", 'days=["2030-01-31"]');
  await call("put", 'byId={"7":{"name":"x"}}');
  assert.match(await call("put", "days=monday"), /expected set, received string/);
  assert.deepEqual(calls.slice(2), [{ days: new Set([new Date("2030-01-31")]) }, {
    byId: new Map([[7, { name: "x" }]]),
  }]);
});
