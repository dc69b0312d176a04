/** The stack of a failed call leads to the code that made the call, on each runtime in its way. */
// test: every runtime
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import {
  connect,
  createService,
  type Interceptor,
  type Mesh,
  MuonError,
  SILENT,
  system,
} from "../../../mod.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";

const memory = { registry: "memory", broker: "memory", transport: "memory", log: SILENT } as const;

const service = createService(memory).handle({
  name: "users",
  version: "1.0.0",
  handler: "Users",
  metadata: {},
  forward: [],
  endpoints: [
    { name: "Users.Find", member: "find", kind: "unary", idempotent: true },
    { name: "Users.List", member: "list", kind: "server", idempotent: true },
    { name: "Users.Hang", member: "hang", kind: "unary", idempotent: true },
  ],
  subscriptions: [],
}, {
  find() {
    throw new MuonError("not_found", "no user 42");
  },
  async *list() {
    yield 1;
    throw new MuonError("aborted", "no more");
  },
  hang: () => new Promise(() => {}),
});
before(() => service.start());
after(() => service.stop());

/** Those of muon's frames that tell its users nothing. */
const INTERNAL = /runtime\/(?:client|transport|selector)\//;

// "await" is V8's; "call" works everywhere, and is what Bun has where somebody develops.
for (const callers of currentRuntime() === "bun" ? ["call"] as const : ["await", "call"] as const) {
  describe(`the stack of a failed call, by "${callers}",`, () => {
    let mesh: Mesh;
    const connected = async (interceptors: readonly Interceptor[] = []) => {
      const own = await system();
      const platform: Platform = Object.create(own.platform, { callers: { value: callers } });
      return await connect({ ...memory, system: { ...own, platform }, callInterceptors: interceptors });
    };
    before(async () => {
      mesh = await connected();
    });
    after(() => mesh[Symbol.asyncDispose]());

    const stackOf = async (work: () => Promise<unknown>): Promise<string> => {
      const error = await work().then(() => undefined, (thrown) => thrown as MuonError);
      assert.ok(error instanceof MuonError);
      const { stack = "" } = error;
      assert.ok(stack.startsWith(`MuonError: ${error.message}\n`), stack);
      return stack;
    };

    const ways = {
      async findsUser() {
        await mesh.call("users", "Users.Find");
      },
      async callsTyped() {
        await mesh.client<{ find(): Promise<void> }>("users").find();
      },
      async readsStream() {
        for await (const _ of mesh.call("users", "Users.List"));
      },
      async callsSeveral() {
        await Promise.all([mesh.call("users", "Users.Find"), mesh.call("users", "Users.Find")]);
      },
      async callsNobody() {
        await mesh.call("nobody", "Nobody.Hello");
      },
      async runsOutOfTime() {
        await mesh.call("users", "Users.Hang", undefined, { timeout: 10 });
      },
    };
    for (const [name, way] of Object.entries(ways)) {
      test(`names the function that ${name}`, async () => {
        const stack = await stackOf(way);
        assert.match(stack, new RegExp(`at .*${name}.*call_stack_test`));
        assert.doesNotMatch(stack.split("\n")[1]!, INTERNAL);
      });
    }

    test("the call stack has the frames of an interceptor that threw", async () => {
      await using guarded = await connected([(_next) =>
        function refuses() {
          throw new MuonError("unauthenticated", "no token");
        }]);
      const stack = await stackOf(async function callsGuarded() {
        await guarded.call("users", "Users.Find");
      });
      assert.match(stack, /at .*refuses.*[^]*at .*callsGuarded/);
    });
  });
}

test("a failed publication's stack names the function that publishes", async () => {
  await using mesh = await connect(memory);
  const error = await (async function publishes() {
    await mesh.publish("nobody.listens", 1, { required: true });
  })().catch((thrown) => thrown as MuonError);
  assert.match(error!.stack!, /at async publishes/);
});
