/** muon and Go Micro v5.12.0, the real one, exchange events over RabbitMQ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { buildGo, GoPeer } from "./go.ts";

const options = { skip: without("go", "rabbitmq"), timeout: 300_000 };

test(
  "Go Micro and muon receive each other's events on RabbitMQ, although muon starts first",
  options,
  async () => {
    const binary = buildGo("tests/interop/go");
    await using server = await startServer("rabbitmq");
    const heard = [];
    await using service = createService({
      name: "greeter",
      registry: "memory",
      broker: `${server.url}?exchange=micro`,
      log: SILENT,
    }).subscribe(
      "from.go",
      (event, ctx) => void heard.push([event, ctx.metadata.get("x-note"), ctx.eventId.length]),
      {
        queue: "greeter",
      },
    );
    await service.start();
    await using go = new GoPeer(binary, [`amqp://guest:guest@${server.address}`]);

    const event = {
      do: "publish",
      topic: "from.go",
      input: { name: "Jörg" },
      metadata: { "X-Note": "from Go" },
    };
    assert.equal((await go.do(event)).error, undefined);
    await until(() => heard.length === 1);
    assert.deepEqual(heard, [[{ name: "Jörg" }, "from Go", 36]]);

    assert.equal((await go.do({ do: "subscribe", topic: "from.muon", queue: "go" })).error, undefined);
    // Go Micro binds its queue in the background.
    await until(
      () => service.publish("from.muon", { name: "Ada" }, { metadata: { "x-note": "muon" }, required: true }),
      { despiteErrors: true },
    );
    const { topic, header, body } = await go.event();
    assert.deepEqual([topic, header["Content-Type"], header["x-note"], body], [
      "from.muon",
      "application/json",
      "muon",
      { name: "Ada" },
    ]);
  },
);
