// test: once
/** A URL names the same plugin and address in a process, on the edge and in the command. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { definePlugin } from "../../../plugin.ts";
import { EdgeSettings } from "../../../edge/core/settings.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { readCommandLine } from "../../../toolkit/process/command_line.ts";

const read = (args, code = {}) => readCommandLine(args, { flags: {}, code, system: createVirtualSystem({}) });

async function meaningsOf(kind, url, plugins = []) {
  const { plugin, settings } = (await read([`--${kind}`, url], { plugins })).options[kind];
  const { name, address } = new EdgeSettings({ plugins }, { [`MUON_${kind.toUpperCase()}`]: url })
    .choice(kind, { registry: {}, broker: {} });
  return [[plugin.name, settings.address], [name, address]];
}

for (
  const [kind, url, ...meaning] of [
    ["registry", "denokv:./kv.db", "denokv", "./kv.db"],
    ["registry", "denokv:///var/kv.db", "denokv", "/var/kv.db"],
    ["registry", "denokv:///C:/kv.db", "denokv", "C:/kv.db"],
    ["registry", "denokv:https://kv.example/connect", "denokv", "https://kv.example/connect"],
    ["registry", "denokv:", "denokv", undefined],
    ["registry", "Gossip://a,b:7000", "gossip", "a,b:7000"],
    ["registry", "dns:{service}:8080", "dns", "{service}:8080"],
    ["broker", "sqlite:events.db", "sqlite", "events.db"],
    ["broker", "rediss://cache.example", "redis", "rediss://cache.example"],
    ["broker", "amqp://ada:secret@mq/shop", "rabbitmq", "amqp://ada:secret@mq/shop"],
  ]
) {
  test(`${url} means one thing`, async () =>
    assert.deepEqual(await meaningsOf(kind, url), [meaning, meaning]));
}

test("a program's own plugin wins over a scheme that stands for another plugin", async () => {
  const own = definePlugin({ kind: "broker", name: "amqp", create: () => assert.fail() });
  assert.deepEqual(await meaningsOf("broker", "amqp://mq", [own]), [["amqp", "mq"], ["amqp", "mq"]]);
});

test("a host with a port is not taken for a name with an address", async () => {
  await assert.rejects(read(["--registry", "consul:8500"]), /consul:8500/);
});
