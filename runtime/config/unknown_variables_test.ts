import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, type Resource, type ServiceOptions } from "../../mod.ts";
import { config } from "../../os/mod.ts";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { lineLogger } from "../system/log.ts";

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

test("a misspelt variable gets a warning at the start, and another unknown variable a line after a minute", async () => {
  const { service, reports, clock } = processWith([
    "MUON_BROKR",
    "MUON_VK",
    "MUON_REGISTY_ADRESS",
    "MUON_COLOUR",
  ]);
  await using shop = service();
  await shop.start();
  assert.deepEqual(reports(), [
    "warn MUON_BROKR MUON_BROKER",
    "warn MUON_REGISTY_ADRESS MUON_REGISTRY_ADDRESS",
    "warn MUON_VK MUON_KV",
  ]);
  await clock.advance(60_000);
  assert.deepEqual(reports(), ["info MUON_COLOUR"]);
  await shop.stop();
  assert.deepEqual(reports(), []);
});

test("a mesh warns too, a process reports a variable once, and an early stop lists the unread variables", async () => {
  const { service, reports, options } = processWith(["MUON_BROKR", "MUON_PORT"]);
  await using _mesh = await connect(options);
  assert.deepEqual(reports(), ["warn MUON_BROKR MUON_BROKER"]);
  await using shop = service();
  await shop.start();
  await shop.stop();
  assert.deepEqual(reports(), ["info MUON_PORT"]);
});

test("a start that fails names the misspelt setting of a resource", async () => {
  const { service, reports } = processWith(["MUON_DATABSE"]);
  await assert.rejects(service({ uses: [reading("database")] }).start());
  assert.deepEqual(reports(), ["warn MUON_DATABSE MUON_DATABASE"]);
});

test("the variables of resources, own flags, config, commands and Kubernetes are not reported", async () => {
  const links = [
    "SERVICE_HOST",
    "SERVICE_PORT",
    "SERVICE_PORT_HTTP",
    "PORT",
    "PORT_80_TCP",
    "PORT_80_TCP_ADDR",
  ];
  const { service, reports, clock } = processWith([
    ...[
      "MUON_BROKERS",
      "MUON_MAIL",
      "MUON_MAIL2",
      "MUON_SENDER",
      "MUON_HELLO",
      "MUON_SHOP_TITLE",
      "MUON_API_CORS",
    ],
    ...["MUON", "MUON_OS", "MUON_SERVICE"].flatMap((name) => links.map((link) => `${name}_${link}`)),
  ], { MUON_EMPTY: "" });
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
