import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { connect, createService } from "../../mod.ts";
import { stores } from "../../os/kv/stores.ts";
import { event, kv } from "../../os/mod.ts";
import { outboxes } from "../../runtime/events/outboxes.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { runMuon } from "../../tests/support/command.ts";

const root = mkdtempSync(join(tmpdir(), "muon-destination-"));
after(() => rmSync(root, { recursive: true, force: true }));
const trials = kv("trials", z.string());

/** In lines and in the names of stores and brokers, `~` is a new folder. */
function inNewFolder() {
  const folder = mkdtempSync(join(root, "files-"));
  const expand = (text) => text.replaceAll("~", folder);
  const optionsOf = (store, { broker = "sqlite:~/events.db", namespace } = {}) => ({
    registry: "memory",
    transport: "memory",
    logLevel: "error",
    broker: expand(broker),
    namespace,
    settings: { kv: expand(store) },
  });
  const withStore = async (options, use) => {
    await using mesh = await connect(options);
    return await mesh.use(stores).of("").use(use);
  };
  return {
    optionsOf,
    muon: (line) => runMuon(expand(`store ${line} --registry memory`)),
    put: (options, keys) =>
      withStore(options, (kv) => kv.commit(keys.map((key) => ({ key, value: utf8("{}") })))),
    keysOf: (options) => withStore(options, (kv) => Array.fromAsync(kv.list(""), ({ key }) => key)),
  };
}

test("a copy gives the timers to the broker that is named, and else writes nothing", async () => {
  const { optionsOf, muon, keysOf } = inNewFolder();
  {
    await using old = await connect(optionsOf("sqlite:~/old.db"));
    await old.use(trials).set("ann", "begun", {
      publish: event("trial.ended", "ann", { id: "ann", delay: 3e6 }),
    });
    await until(async () =>
      (await keysOf(optionsOf("sqlite:~/old.db"))).some((key) => key.includes(".due/"))
    );
  }
  const options = optionsOf("sqlite:~/new.db", { broker: "sqlite:~/other.db" });
  assert.match(await muon("copy sqlite:~/old.db sqlite:~/new.db"), /^error .*events\.db\. Name the broker/);
  assert.deepEqual(await keysOf(options), []);
  assert.match(
    await muon("copy sqlite:~/old.db sqlite:~/new.db --broker sqlite:~/other.db"),
    /waited for sqlite:.*events\.db now wait for sqlite:.*other\.db/,
  );
  assert.deepEqual((await keysOf(options)).filter((key) => /\.(for|later|due)\/.*events\.db/.test(key)), []);

  const ended = [];
  await using service = createService({ ...options, name: "trials", uses: [trials] })
    .subscribe("trial.ended", (id) => void ended.push(id), { queue: "trials" });
  await service.start();
  assert.equal(await service.use(outboxes).keepers[0].messages.deliverNow("trial.ended", "ann"), true);
  await until(() => ended.length > 0);
  assert.deepEqual(ended, ["ann"]);
});

test("events for the default broker, or for any, need no name, and those left to a service move, too", async () => {
  const { optionsOf, muon, put, keysOf } = inNewFolder();
  const keys = [
    "muon.outbox.for/memory/now/a/1",
    "muon.outbox.refused/left/shop/memory/a/2",
    "muon.outbox/a/3",
  ];
  await put(optionsOf("sqlite:~/old.db"), keys);
  const copiedKeys = async (name, flags = "") => {
    assert.doesNotMatch(await muon(`copy sqlite:~/old.db sqlite:~/${name}.db ${flags}`.trim()), /exit/);
    return await keysOf(optionsOf(`sqlite:~/${name}.db`));
  };
  assert.deepEqual(await copiedKeys("same"), keys);
  assert.deepEqual(
    await copiedKeys("other", "--broker http"),
    keys.map((key) => key.replace("memory", "http%2Bmemory")),
  );
});

test("a store that is no file takes the events of the default broker only if that broker is named", async () => {
  const { optionsOf, muon, put } = inNewFolder();
  await put(optionsOf("sqlite:~/old.db"), ["muon.outbox.later/memory/a/1"]);
  assert.match(await muon("copy sqlite:~/old.db memory:"), /^error .*broker memory\. Name the broker/);
  assert.doesNotMatch(await muon("copy sqlite:~/old.db memory: --broker memory"), /exit/);
});

test("a store with events for the named broker and for others is no move, so each event keeps its broker", async () => {
  const { optionsOf, muon, put, keysOf } = inNewFolder();
  const keys = ["muon.outbox.for/kafka/now/a/1", "muon.outbox.for/memory/now/a/2"];
  await put(optionsOf("sqlite:~/old.db"), keys);
  assert.match(await muon("copy sqlite:~/old.db sqlite:~/new.db --broker memory"), /for kafka stay with it/);
  assert.deepEqual(await keysOf(optionsOf("sqlite:~/new.db")), keys);
});

test("signing keys and sessions are kept or omitted only by a flag, and with omit those of the target stay", async () => {
  const { optionsOf, muon, put, keysOf } = inNewFolder();
  const inAuth = (keys) => keys.map((key) => `muon.auth/${key}`);
  const shared = inAuth(["revoked/r", "rules/r", "secrets/accounts/ada"]);
  const logins = inAuth(["keys/k", "secrets/key", "secrets/refresh/r", "sessions/ada/s"]);
  const inNamespace = (namespace) => optionsOf("sqlite:~/kv.db", { namespace });
  await put(inNamespace("shop"), [...shared, ...logins]);
  await put(inNamespace("staging"), ["muon.auth/keys/own", "notes/old"]);
  await muon("backup ~/file sqlite:~/kv.db --namespace shop");

  const inNew = optionsOf("sqlite:~/new.db", { namespace: "shop" });
  for (const source of ["restore ~/file", "copy sqlite:~/kv.db"]) {
    assert.match(
      await muon(`${source} sqlite:~/new.db --namespace shop`),
      /^error .*--logins keep.*--logins omit/,
    );
  }
  assert.match(await muon("backup ~/other sqlite:~/kv.db --logins omit"), /Only restore and copy have/);
  assert.deepEqual(await keysOf(inNew), []);

  assert.match(
    await muon("restore ~/file sqlite:~/kv.db --namespace staging --replace --logins omit"),
    /users log in again/,
  );
  assert.deepEqual(await keysOf(inNamespace("staging")), ["muon.auth/keys/own", ...shared]);
  await muon("copy sqlite:~/kv.db sqlite:~/kv.db --from_namespace shop --logins omit");
  assert.deepEqual(await keysOf(inNamespace(undefined)), shared);

  assert.doesNotMatch(
    await muon("restore ~/file sqlite:~/new.db --namespace shop --logins keep"),
    /log in|exit/,
  );
  assert.deepEqual(await keysOf(inNew), [...shared, ...logins].sort());
});
