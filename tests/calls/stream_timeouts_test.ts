/** A stream that meets the default timeout before its first item says which option helps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { simulate } from "../../testing.ts";

const MESH = { registry: "file", broker: "memory", log: SILENT };
const never = () => new Promise(() => {});

async function* silence() {
  yield await never();
}

@Service("slow")
class Slow {
  @Method({})
  async *generator() {
    yield* silence();
  }

  @Method({})
  undeclared() {
    return silence();
  }

  @Method({ input: z.number(), kind: "bidi" })
  async *both() {
    yield* silence();
  }

  @Method({ input: z.number(), kind: "client" })
  upload() {
    return never();
  }

  @Method({})
  plain() {
    return never();
  }
}

async function* one() {
  yield 1;
}

for (const transport of ["ws", "http", "grpc"]) {
  test(`over ${transport}, the error of a late stream names the option timeout`, () =>
    simulate(async (sim) => {
      await sim.spawn(
        "node",
        (system) => createService({ ...MESH, system, transport, stopTimeout: 1 }).handle(Slow).start(),
      ).result;
      const system = await sim.spawn("reader", (system) => system).result;
      const slow = (await connect({ ...MESH, system, transport })).client("slow");
      const named = { status: "deadline_exceeded", detail: /the option timeout/ };
      await assert.rejects(Array.fromAsync(slow.generator()), named);
      await assert.rejects(Array.fromAsync(slow.undeclared()), named);
      await assert.rejects(Array.fromAsync(slow.both(one())), named);
      await assert.rejects(slow.upload(silence()), named);
      await assert.rejects(slow.plain(), { status: "deadline_exceeded", detail: / ms$/ });
    }));
}
