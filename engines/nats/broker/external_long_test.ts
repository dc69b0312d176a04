/** External topics on JetStream, beside nats-py. */
import { describe } from "node:test";
import { testExternalTopics, unusedName } from "../../../tests/support/company.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { without } from "../../../tools/programs.ts";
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
});
