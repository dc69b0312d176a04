/** A stopped service leaves no timer, socket or file behind, as Deno's sanitizers see it. */
// test: once
// test: heavy
import { test } from "node:test";
import { freePorts } from "../../../tools/servers/server.ts";
import { passesSanitizers } from "../../support/sanitizers.ts";

test("each registry and transport that needs no server", { timeout: 120_000 }, async () => {
  const [os] = (await freePorts(1)).map((port) => `127.0.0.1:${port}`);
  await passesSanitizers({
    ...Object.fromEntries(
      ["memory", "ws", "http", "grpc", "mucp"].map((transport) => [transport, { transport }]),
    ),
    file: { registry: "file", transport: "ws", broker: "sqlite", settings: { kv: "sqlite:" } },
    denokv: { registry: "denokv", transport: "ws", server: "native" },
    gossip: { registry: "gossip", transport: "ws" },
    muon: { registry: `muon:http://${os}`, transport: "ws", os },
  });
});
