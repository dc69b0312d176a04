import { definePlugin } from "../../plugin/plugin.ts";
import { createMemoryBroker } from "../../broker/memory/memory.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, type Resource, type ServiceOptions } from "../../../mod.ts";
import { config } from "../../../os/mod.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";
import { lineLogger } from "../../base/log/log.ts";

function processWith(names: readonly string[], more: Readonly<Record<string, string>> = {}) {
  const clock = new VirtualClock();
  const env = { ...Object.fromEntries(names.map((name) => [name, "hunter2"])), ...more };
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line.trim()), { time: false });
  const options = { system: createVirtualSystem({ clock, env }), log, broker: "memory" } as const;
  return {
    clock,
    options,
    service: (own: ServiceOptions = {}) => createService({ ...options, name: "shop", ...own }),
    reports(): readonly string[] {
      assert.doesNotMatch(lines.join(), /hunter2/);
      return lines.splice(0).filter((line) => line.includes("MUON_"))
        .map((line) => line.match(/^\w+|MUON_\w+/g)!.join(" "));
    },
  };
}

function reading(name: string): Resource<string> {
  return { name, open: ({ setting }) => setting(name) };
}

test("the variables that the muon command sets for its processes are not reported", async () => {
  const { service, reports } = processWith([
    "MUON_UNDER_DEV",
    "MUON_PARENT_STOP_FILE",
    "MUON_PARENT_TERMINAL",
  ]);
  await using shop = service();
  await shop.start();
  await shop.stop();
  assert.deepEqual(reports(), []);
});

test("a misspelt variable fails each start, before its hooks, and the error has no value", async () => {
  const { service, options } = processWith(["MUON_BROKR", "MUON_VK", "MUON_REGISTY_ADRESS", "MUON_COLOUR"]);
  const isRefusal = ({ message }: Error) => {
    assert.doesNotMatch(message, /hunter2/);
    assert.equal(
      message.match(/MUON_\w+/g)!.join(" "),
      "MUON_BROKR MUON_BROKER MUON_REGISTY_ADRESS MUON_REGISTRY_ADDRESS MUON_VK MUON_KV",
    );
    return true;
  };
  await assert.rejects(connect(options), isRefusal);
  await assert.rejects(service({ beforeStart: () => assert.fail("the hook has run") }).start(), isRefusal);
});

test("another unknown variable gets one line, after a minute or at an early stop", async () => {
  for (const wait of [0, 60_000]) {
    const { service, reports, clock } = processWith(["MUON_PORT"]);
    await using shop = service();
    await shop.start();
    assert.deepEqual(reports(), []);
    await clock.advance(wait);
    assert.deepEqual(reports(), wait > 0 ? ["info MUON_PORT"] : []);
    await shop.stop();
    assert.deepEqual(reports(), wait > 0 ? [] : ["info MUON_PORT"]);
  }
});

test("the misspelt setting of a resource fails the start, also if the setting has a default", async () => {
  const withDefault: Resource<string> = { name: "sql", open: ({ setting }) => setting("database", "test") };
  for (const resource of [reading("database"), withDefault]) {
    const { service } = processWith(["MUON_DATABSE"]);
    await assert.rejects(service({ uses: [resource] }).start(), /MUON_DATABSE.*MUON_DATABASE/);
  }
});

/** Returns the variables that Kubernetes sets for a Service. */
function linksOf(service: string): Record<string, string> {
  const links = {
    SERVICE_HOST: "10.0.0.1",
    SERVICE_PORT: "80",
    SERVICE_PORT_HTTP: "80",
    PORT: "tcp://10.0.0.1:80",
    PORT_80_TCP: "tcp://10.0.0.1:80",
    PORT_80_TCP_ADDR: "10.0.0.1",
    PORT_80_TCP_PORT: "80",
  };
  return Object.fromEntries(Object.entries(links).map(([name, value]) => [`${service}_${name}`, value]));
}

test("a variable of Kubernetes is no setting, but one that the user has set is", async () => {
  const { options } = processWith([], {
    ...linksOf("MUON_MAIL"),
    ...linksOf("MUON_SMS"),
    ...linksOf("SHOP_DB"),
    MUON_SMS_PORT: "2775",
    SHOP_MAIL_SERVICE_HOST: "mail",
    SHOP_MAIL_SERVICE_PORT: "25",
  });
  await using mesh = await connect(options);
  const found = mesh.use({
    name: "reader",
    open: ({ setting, variables }) => [
      ...["mail_port", "sms_port", "sms_service_host"].map((name) => setting(name, "default")),
      ...Object.keys(variables("SHOP_")),
    ],
  });
  assert.deepEqual(found, ["default", "2775", "default", "SHOP_MAIL_SERVICE_HOST", "SHOP_MAIL_SERVICE_PORT"]);
});

test("the variables of resources, own flags, config, commands and Kubernetes are not reported", async () => {
  const { service, reports, clock } = processWith(
    [
      "MUON_BROKERS",
      "MUON_MAIL",
      "MUON_MAIL2",
      "MUON_SENDER",
      "MUON_HELLO",
      "MUON_SHOP_TITLE",
      "MUON_API_CORS",
    ],
    { MUON_EMPTY: "", ...linksOf("MUON"), ...linksOf("MUON_OS"), ...linksOf("MUON_SERVICE") },
  );
  await using shop = service({
    settings: { kv: "memory:" },
    flags: { greeting: { type: "string", help: "What to say", env: "MUON_HELLO" } },
    uses: [reading("brokers"), reading("mail"), config("muon-shop", z.object({ title: z.string() }))],
  });
  await shop.start();
  shop.use(reading("mail2"));
  shop.use(reading("sender"));
  await clock.advance(60_000);
  assert.deepEqual(reports(), []);
});

test("a key of settings that is an option's flag, or is misspelt, fails the start", async () => {
  const { service, options } = processWith([]);
  const broker = { settings: { broker: "postgres://db/shop" } };
  await assert.rejects(service(broker).start(), /settings\.broker has no effect.*MUON_BROKER/);
  await assert.rejects(connect({ ...options, ...broker }), /settings\.broker has no effect/);
  await assert.rejects(service({ settings: { vk: "memory:" } }).start(), /settings\.vk .*did you mean kv\?/);

  await using shop = service({ ...broker, uses: [reading("broker")] });
  await shop.start();
});

test("a key of settings sets a plugin's flag, unless a variable does", async () => {
  const received: unknown[] = [];
  const plugin = definePlugin({
    kind: "broker",
    name: "acme",
    flags: { acme_retention: { type: "duration", help: "how long events stay" } },
    create({ options, system }) {
      received.push(options.acme_retention);
      return createMemoryBroker({ system });
    },
  });
  const start = async (settings, variables = {}) => {
    await using shop = processWith([], variables).service({ broker: "acme", plugins: [plugin], settings });
    await shop.start();
  };
  await start({ acme_retention: "30s" });
  await start({ acme_retention: "30s" }, { MUON_ACME_RETENTION: "5s" });
  await start({ acme_retention: "30s" }, { MUON_SETTING: "acme_retention=7s" });
  assert.deepEqual(received, [30_000, 5_000, 7_000]);
  await assert.rejects(start({ acme_retention: "banana" }), /settings\.acme_retention/);
  await assert.rejects(start({ acme_retension: "30s" }), /did you mean acme_retention\?/);
});

test("another key of settings that nothing has read gets a line", async () => {
  const lines: string[] = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const settings = { kv: "memory:", colour: "red", sql: "shop.db" };
  await using shop = processWith([]).service({ log, settings, uses: [reading("sql")] });
  await shop.start();
  await shop.stop();
  assert.match(lines.join(), /has not read these settings so far.*settings=\W*colour\W*$/m);
});
