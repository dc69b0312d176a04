import assert from "node:assert/strict";
import { test } from "node:test";
import { EdgeSettings } from "./settings.ts";

test("a variable overrides an option with false, too, but 0 leaves registerTtl as it is", () => {
  const { options } = new EdgeSettings(
    { acceptDataLoss: true, registerTtl: 5_000 },
    { MUON_ACCEPT_DATA_LOSS: "false", MUON_REGISTER_TTL: "0" },
  );
  assert.deepEqual(options, { acceptDataLoss: false, registerTtl: 5_000 });
});

test("the edge parses some variables in its own way, and leaves others to processes", () => {
  const { options } = new EdgeSettings({}, {
    MICRO_SERVER_ADVERTISE: "https://greeter.example",
    MUON_REGISTER_TTL: "30d",
    MUON_SERVER_METADATA: { zone: "a" },
    MICRO_NAMESPACE: "go.micro",
    MUON_SELECTOR_FILTER: "version=1",
  });
  assert.deepEqual(options, {
    advertise: "https://greeter.example",
    registerTtl: 2_592_000_000,
    metadata: { zone: "a" },
  });
});
