/** A stream of Node reports its failure at once, also if nobody reads it yet. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { connect, createService, Method, Service, SILENT } from "../../../mod.ts";

const MESH = { registry: "memory", broker: "memory", transport: "memory", log: SILENT };

@Service("files")
class Files {
  @Method({ kind: "client" })
  async upload(chunks) {
    return (await Array.fromAsync(chunks)).length;
  }
}

test("an input that fails before it is sent rejects the call, and nothing else", async () => {
  await using service = createService(MESH).handle(Files);
  await service.start();
  await using mesh = await connect(MESH);
  const source = new Readable({ read() {} });
  // Without a listener for `error`, so that the test would notice an uncaught one.
  const closed = new Promise((resolve) => source.on("close", resolve));
  const credentials = () => closed.then(() => ({}));
  const call = mesh.client("files").upload(source, { credentials });
  source.destroy(new Error("there is no such file"));
  await assert.rejects(call, { status: "canceled", detail: /no such file/ });
});

test("a call that fails before it has read its input leaves the input unread and open", async () => {
  await using mesh = await connect(MESH);
  const source = Readable.from(["a", "b"]);
  for (let tries = 0; tries < 3; tries++) {
    await assert.rejects(mesh.client("nobody").upload(source), { status: "unavailable" });
  }
  assert.equal(source.listenerCount("error"), 1);
  assert.deepEqual(await Array.fromAsync(source), ["a", "b"]);
});
