import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, MuonError, Service } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/loggers.ts";

@Service("secret-users")
class Users {
  @Method({ output: z.string() })
  find(): string {
    throw new MuonError("invalid_argument", "secret: id must be a number", {
      details: [{ type: "t", value: 1 }],
    });
  }

  @Method({ output: z.number() })
  async *list() {
    yield 1;
    throw new MuonError("permission_denied", "secret: not yours");
  }
}

@Service("shop")
class Shop {
  @Method({ output: z.string() })
  async passes(_: void, ctx: Context) {
    return await ctx.client<Users>("secret-users").find();
  }

  @Method({ output: z.string() })
  async answers(_: void, ctx: Context) {
    return await ctx.client<Users>("secret-users").find().catch((cause): string => {
      throw new MuonError("not_found", "no such order", { cause });
    });
  }

  @Method({ output: z.string() })
  async needs(_: void, ctx: Context) {
    return await ctx.call<string>("secret-nobody", "Nobody.Here");
  }

  @Method({ output: z.string() })
  async any(_: void, ctx: Context) {
    return await Promise.any([1, 2].map(() => ctx.call<string>("secret-nobody", "Nobody.Here")));
  }

  @Method({ output: z.number() })
  async *streams(_: void, ctx: Context) {
    yield* ctx.client<Users>("secret-users").list();
  }

  @Method({ output: z.number() })
  relays(_: void, ctx: Context): AsyncIterable<number> {
    return ctx.client<Users>("secret-users").list();
  }
}

for (const transport of ["memory", "ws", "http", "mucp", "grpc"]) {
  test(`a failed call of a handler's own tells its caller no internal names, over ${transport}`, async () => {
    const lines: string[] = [];
    const log = lineLogger((line) => lines.push(line), { time: false });
    const options = { registry: "memory", broker: "memory", transport, log } as const;
    await using service = createService(options).handle(Users).handle(Shop);
    await service.start();
    await using mesh = await connect(options);
    const shop = mesh.client<Shop>("shop");
    const fails = async (
      call: PromiseLike<unknown>,
      status: string,
      detail = /^A (call to another|service that)/,
    ) =>
      await assert.rejects(async () => await call, (error) => {
        assert.ok(error instanceof MuonError);
        assert.deepEqual(
          [error.status, error.id, error.notProcessed],
          [status, "shop", false],
          error.message,
        );
        assert.match(error.detail, detail);
        assert.doesNotMatch(JSON.stringify([error, error.where]), /secret/);
        return true;
      });
    await fails(shop.passes(), "internal");
    assert.ok(lines.some((line) => line.includes("secret: id must be a number")), "the log has the cause");
    await fails(shop.answers(), "not_found", /^no such order$/);
    await fails(shop.needs(), "unavailable");
    await fails(shop.any(), "unavailable");
    if (transport === "mucp") return;
    await fails(Array.fromAsync(shop.streams()), "internal");
    await fails(Array.fromAsync(mesh.call("shop", "Shop.Relays")), "internal");
  });
}
