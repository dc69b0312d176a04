import assert from "node:assert/strict";
import { test } from "node:test";
import { isRecord } from "../../../runtime/base/model/record/record.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";
import { compress } from "../../../runtime/base/util/compression.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { ConsulFormat } from "./format.ts";

const format = new ConsulFormat(undefined, new Map());
const decode = (service) =>
  format.decode({
    Node: { Node: "n", Address: "127.0.0.1" },
    Service: { ID: "a", Service: "greeter", Address: "", Port: 80, Meta: null, ...service },
    Checks: null,
  });

test("the plain tags of Go Micro's first releases are read, and name no protocol", async () => {
  const record = await decode({ Tags: ["v=1.0", 't={"zone":"a"}', 'e={"name":"Greeter.Hello"}', "test"] });
  assert.deepEqual([record.version, record.endpoints[0].name], ["1.0", "Greeter.Hello"]);
  assert.deepEqual(record.nodes, [{ id: "a", address: "127.0.0.1:80", metadata: { zone: "a" } }]);
});

test("a tag that holds megabytes is refused", async () => {
  const tag = `v-${toHex(await compress(new Uint8Array(2_000_000), "deflate"))}`;
  await assert.rejects(decode({ Tags: [tag] }), RangeError);
});

test("any record comes back as it was, and damaged tags give an error or a valid record", async () => {
  const random = seeded(32);
  const parts = ["a", "-", ".", "=", '"', "ü", "😀", "\n", "__proto__", "consul-", ":"];
  const text = () =>
    Array.from({ length: below(random, 4) }, () => parts[below(random, parts.length)]).join("");
  for (let n = 0; n < 100; n++) {
    const record = greeter(text(), `a${text()}`, { metadata: { [text()]: text(), [text()]: text() } });
    const service = await format.encode(record);
    assert.deepEqual(await decode(service), record);
    const Tags = service.Tags.map((tag) =>
      below(random, 4) === 0 ? tag.slice(0, below(random, tag.length)) : tag
    );
    assert.ok(await decode({ ...service, Tags }).then(isRecord, (error) => error instanceof Error));
  }
});
