/** Go Micro's gRPC client, server and transport in both directions, and grpc-go's client while nodes stop. */
// test: installs
// test: slow, on node
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { StringValueSchema } from "@bufbuild/protobuf/wkt";
import {
  connect,
  type Context,
  createService,
  definitionOf,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../mod.ts";
import { message } from "../../interop/protobuf/mod.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { without } from "../../tools/programs.ts";
import { buildGo, GoPeer } from "./go.ts";

const skip = without("go");

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const types = { input: message(StringValueSchema), output: message(StringValueSchema) };
const PROTOBUF = "application/protobuf";

interface Text {
  readonly value: string;
}

interface Result<T = unknown> {
  readonly output: T;
  readonly error: object | null;
}

@Service("greeter")
class Greeter {
  calls = 0;

  @Method(types)
  async hello({ value }: Text, ctx: Context) {
    this.calls++;
    await setImmediate();
    if (value !== "nobody") return { value: `Hello ${value} of ${ctx.metadata.get("x-tenant")}` };
    throw new MuonError("not_found", "no such persön", {
      id: "greeter",
      details: [{ type: "why", value: 1 }],
    });
  }

  @Method(types)
  async *spell({ value }: Text) {
    for (const letter of value) yield { value: letter };
  }

  @Method({ ...types, kind: "bidi" })
  async *chat(texts: AsyncIterable<Text>) {
    yield* texts;
  }
}

const startGo = () => new GoPeer(buildGo("tests/interop/grpc_go"));

async function startMuon(greeter = new Greeter()) {
  const service = createService({ ...memory, grpc: true }).handle(greeter);
  await service.start();
  return service;
}

for (const [via, name] of [["grpc", "gRPC"], ["transport", "its gRPC transport"]] as const) {
  test(`Go Micro calls muon over ${name}, with metadata and errors`, { skip }, async () => {
    await using go = startGo();
    await using service = await startMuon();
    const to = { via, addresses: [service.address] };
    // mucp's JSON codec does not write a StringValue as protobuf's JSON mapping says.
    for (const type of via === "grpc" ? [PROTOBUF, "application/json"] : [PROTOBUF]) {
      const hello = (input: string) =>
        go.do<Result>({ ...to, do: "call", type, endpoint: "Greeter.Hello", inputs: [input] });
      const { output, error } = await hello("Go");
      assert.deepEqual([error, output], [null, "Hello Go of acme"]);
      assert.deepEqual((await hello("nobody")).error, {
        id: "greeter",
        code: 404,
        detail: "no such persön",
        status: "not_found",
      });
    }
    if (via !== "grpc") return;
    const chat = await go.do<Result>({ ...to, do: "stream", endpoint: "Greeter.Chat", inputs: ["a", "b"] });
    const spell = await go.do<Result>({
      ...to,
      do: "stream",
      endpoint: "Greeter.Spell",
      inputs: ["Go"],
      keepOpen: true,
    });
    assert.deepEqual([chat.output, spell.output], [["a", "b"], ["G", "o"]]);
  });

  test(`muon finds Go Micro by its record and calls it over ${name}`, { skip }, async () => {
    await using go = startGo();
    await using mesh = await connect(memory);
    const [given] = (await go.do<Result<ServiceRecord[]>>({ do: "serve", via })).output;
    const record = { ...given!, metadata: {} };
    await mesh.registry.register(record, { ttl: 600_000 });
    try {
      const greeter = mesh.client(definitionOf(Greeter));
      const options = { metadata: { "x-tenant": "acme" } };
      const replies = await Promise.all(["a", "b", "c"].map((value) => greeter.hello({ value }, options)));
      assert.deepEqual(
        replies.map(({ value }) => value),
        ["a", "b", "c"].map((one) => `Hello ${one} of acme`),
      );
      assert.match(
        JSON.stringify(await mesh.call("greeter", "Greeter.Hello", "JSON", options)),
        /"Hello JSON of acme"/,
      );
      const expected = { status: "not_found", code: 404, id: "greeter", detail: "no such persön" };
      await assert.rejects(async () => await greeter.hello({ value: "nobody" }), expected);
      if (via !== "grpc") return;
      const echoes = await Array.fromAsync(
        greeter.chat(new Greeter().spell({ value: "muon" })),
        ({ value }) => value,
      );
      assert.equal(echoes.join(""), "muon");
    } finally {
      await mesh.registry.deregister(record);
    }
  });
}

test("grpc-go loses no call, and none runs twice, while two of three nodes stop", { skip }, async () => {
  await using go = startGo();
  const greeters = [new Greeter(), new Greeter(), new Greeter()];
  await using first = await startMuon(greeters[0]);
  await using second = await startMuon(greeters[1]);
  await using third = await startMuon(greeters[2]);
  const load = go.do<Result>({ do: "load", addresses: [first.address, second.address, third.address] });
  while (greeters.some(({ calls }) => calls < 100)) await setImmediate();
  await first.stop();
  await second.stop();
  await go.do({ do: "halt" });
  assert.deepEqual((await load).output, { ok: greeters.reduce((sum, { calls }) => sum + calls, 0) });
});
