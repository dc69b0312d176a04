/** External topics on JetStream, beside nats-py. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as z from "zod";
import { connect, createService } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { shopOptions, testExternalTopics, unusedName } from "../../../tests/support/company.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { operatorOf } from "../test_support/operator.ts";

const { skip, address } = await serverOrSkip("nats");
const url = `jetstream://${address}`;

async function create() {
  const [name, queue] = [unusedName(), unusedName()];
  await using operator = await operatorOf(address);
  await operator.manager.streams.add({ name, subjects: [`${name}.>`] });
  return { topic: `${name}.shipped`, queue, url, order: { broker: "jetstream", address } };
}

describe("external topics on JetStream", { skip: skip || without("python") }, () => {
  testExternalTopics({ create, missing: () => url });

  test("while the company's server is away, own events leave the outbox, and the command names that server", async () => {
    await using company = await startServer("nats");
    const { service, mesh } = shopOptions({ "orders.>": `jetstream://${company.address}` });
    await company.kill();
    const rows = kv("rows", z.number());
    const got = [];
    await using shop = createService({ ...service, broker: url, uses: [rows] })
      .subscribe("mail", (n) => void got.push(n), { queue: "mailer" });
    await shop.start();
    for (let n = 0; n < 200; n++) {
      await shop.use(rows).set("a", n, { publish: event(n % 2 === 0 ? `orders.${n}` : "mail", n) });
    }
    await until(() => got.length === 100);
    const list = await runMuon("events --timeout 10s", { code: { ...mesh, broker: url } });
    assert.match(list, /^mail +mailer /m);
    assert.match(list, new RegExp(`Cannot read from the broker jetstream://${company.address}:[^]*exit 1`));
  });

  test("on one server, the queue from before a topic was external counts as left, and the new queue does not", async () => {
    const { topic, queue } = await create();
    const { service, mesh, lines } = shopOptions({ [topic]: url });
    for (const [name, more] of [["old", { externalTopics: {} }], [queue, {}]]) {
      const options = { broker: url, ...more };
      await using stopped = createService({ ...service, ...options }).subscribe(topic, () => {}, {
        queue: name,
      });
      await stopped.start();
      if (name === queue) {
        await until(() => lines.some((line) => /own broker.*queue=old events=1/.test(line)));
      }
      await stopped.stop();
      await using publisher = await connect({ ...mesh, ...options });
      await publisher.publish(topic, 1);
    }
    const list = await runMuon("events", { code: { ...mesh, broker: url } });
    assert.match(
      list,
      new RegExp(`${queue} +0 +1 .*\\n[^]*Left on muon's own broker.*\\n.*\\n${topic} +old +0 +1 .*\\n$`),
    );
  });
});
