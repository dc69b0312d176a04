import assert from "node:assert/strict";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { allow, auth } from "../../../os/mod.ts";
import { serveOs } from "../../../os/services.ts";
import { runMuon } from "../../../tests/support/command.ts";

function withRoute(name: string) {
  @Service(name)
  class Items {
    @Method({ http: "GET /items" })
    list() {}
  }
  return Items;
}

test("muon doctor names two services with the same route", async () => {
  const code = { registry: "memory", broker: "memory", log: SILENT } as const;
  await using service = createService(code).handle(withRoute("a")).handle(withRoute("b"));
  await service.start();
  assert.match(await runMuon("doctor", { code }), /a list and b list have the same route, GET \/items/);
});

test("muon call and muon doctor name the rules that have no effect", async () => {
  @Service("guarded", { interceptors: [allow()] })
  class Guarded {
    @Method()
    refund() {}
  }
  const code = { registry: "memory", broker: "memory", log: SILENT, settings: { kv: "memory:" } } as const;
  await using guarded = createService(code).handle(Guarded);
  await using open = createService(code).handle(withRoute("open"));
  await Promise.all([guarded.start(), open.start()]);
  for (
    const [id, service, endpoint] of [["fine", "guarded", "refund"], ["typo", "guarded", "refundAll"], [
      "unasked",
      "open",
      "list",
    ]]
  ) {
    await guarded.use(auth).setRule({ id, service, endpoint, scope: "", access: "denied", priority: 0 });
  }
  assert.deepEqual((await runMuon("doctor", { code })).match(/the rule ".*/g), [
    'the rule "typo" matches nothing: guarded has no endpoint refundAll; did you mean Guarded.Refund?',
    'the rule "unasked" denies calls of open, which has no allow() that would ask it',
  ]);
  await using os = serveOs(createService(code), ["auth"]);
  await os.start();
  assert.match(
    await runMuon("call muon.auth Rule.Update id=typo priority=1", { code }),
    /warning {2}The rule may have no effect: guarded has no endpoint refundAll/,
  );
});

test("muon doctor creates no default store, but reads the rules of one that exists", async () => {
  const stateDirectory = await mkdtemp(join(tmpdir(), "muon-doctor-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(stateDirectory, { recursive: true, force: true }) };
  const real = await system();
  const own = { ...real, platform: { ...real.platform, stateDirectory } };
  const code = { registry: "memory", broker: "memory", log: SILENT, system: own } as const;
  await using service = createService(code).handle(withRoute("open"));
  await service.start();
  assert.match(await runMuon("doctor --timeout 30s", { code }), /1 of 1 nodes answer/);
  const files = await readdir(stateDirectory, { recursive: true });
  assert.deepEqual(files.filter((file) => file.includes("kv.db")), []);
  const rule = { id: "typo", service: "open", endpoint: "listAll", scope: "", access: "denied", priority: 0 };
  await service.use(auth).setRule(rule);
  assert.match(await runMuon("doctor --timeout 30s", { code }), /the rule "typo" matches nothing/);
});

test("muon doctor names the node that looks for signing keys in the default store", async () => {
  await using cleanup = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), "muon-doctor-"));
  cleanup.defer(() => rm(folder, { recursive: true }));
  const code = {
    registry: "file",
    registryAddress: join(folder, "registry"),
    broker: "memory",
    log: SILENT,
  } as const;
  const real = await system();
  const withDefaultStore = (name: string, host: string) => {
    const platform = { ...real.platform, stateDirectory: join(folder, host) };
    return createService({ ...code, name, uses: [auth], system: { ...real, platform } });
  };
  const withStore = { ...code, settings: { kv: "memory:" } };
  await using billing = withDefaultStore("billing", "a");
  await using sameHost = withDefaultStore("payments", "a");
  await using withoutTokens = createService({ ...withStore, name: "mailer" });
  await Promise.all([billing.start(), sameHost.start(), withoutTokens.start()]);
  assert.doesNotMatch(await runMuon("doctor", { code }), /signing keys/);
  assert.match(
    await runMuon("doctor", { code: withStore }),
    /billing at .* shares no signing keys with this command:/,
  );

  await using accounts = createService({ ...withStore, name: "accounts", uses: [auth] });
  await using otherHost = withDefaultStore("hooks", "b");
  await Promise.all([accounts.start(), otherHost.start()]);
  await assert.rejects(
    billing.use(auth).verify(await accounts.use(auth).issue({ id: "ada" })),
    /no applicable key/,
  );
  assert.match(
    await runMuon("doctor", { code }),
    /billing at .* shares no signing keys with accounts, hooks: .* "no applicable key"\n.*start billing with the same MUON_KV/,
  );
});
