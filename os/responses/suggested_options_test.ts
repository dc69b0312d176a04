/** The options that the errors of `cached` and `once` suggest are safe to copy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { accountOf, allow, auth, cached, once } from "../mod.ts";

const tenantOf = (ctx) => accountOf(ctx)?.claims.tenant ?? ctx.metadata.get("tenant");

/** Returns the function that the error of an incomplete interceptor suggests. */
async function suggestedBy(interceptor) {
  @Service("shop")
  class Shop {
    @Method({ interceptors: [interceptor] })
    run() {}
  }
  try {
    await createService({ ...inMemory(), log: SILENT }).handle(Shop).start();
  } catch ({ message }) {
    return new Function("accountOf", "tenantOf", `return ${/\(ctx\) => .*?(?=\. )/.exec(message)}`)(
      accountOf,
      tenantOf,
    );
  }
  assert.fail("it is accepted");
}

test("the suggested lines give no caller the response of another, with allow and with a guard of the program", async () => {
  const who = (ctx) => tenantOf(ctx) ?? ctx.metadata.get("user");
  const guard = (next) => (call) => call.metadata.has("user") ? next(call) : assert.fail();
  const [by, compare] = [await suggestedBy(cached({ ttl: 1 })), await suggestedBy(once())];
  @Service("shop")
  class Shop {
    @Method({ interceptors: [allow("*"), cached({ ttl: 60_000, by })] })
    tenant(_, ctx) {
      return who(ctx);
    }

    @Method({ interceptors: [guard, cached({ ttl: 60_000, by })] })
    user(_, ctx) {
      return who(ctx);
    }

    @Method({ interceptors: [allow("*"), once({ compare })] })
    close(_, ctx) {
      return who(ctx);
    }

    @Method({ interceptors: [guard, once({ compare })] })
    pay(_, ctx) {
      return who(ctx);
    }
  }
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
  await service.start();
  const shop = service.client("shop");
  for (const name of ["acme", "globex"]) {
    const token = await service.use(auth).issue({ id: "1", claims: { tenant: name } });
    assert.equal(await shop.tenant(undefined, { metadata: { authorization: `Bearer ${token}` } }), name);
    assert.equal(await shop.user(undefined, { metadata: { user: name } }), name);
  }
  const authorization = `Bearer ${await service.use(auth).issue({ id: "1" })}`;
  const asTenant = (tenant) => ({ metadata: { authorization, tenant }, idempotencyKey: "december" });
  for (const name of ["acme", "globex"]) assert.equal(await shop.tenant(undefined, asTenant(name)), name);
  assert.equal(await shop.close(undefined, asTenant("acme")), "acme");
  await assert.rejects(shop.close(undefined, asTenant("globex")), { status: "invalid_argument" });
  const pay = (user) => shop.pay(undefined, { metadata: { user }, idempotencyKey: "one" });
  assert.equal(await pay("ada"), "ada");
  await assert.rejects(pay("bob"), { status: "aborted" });
});
