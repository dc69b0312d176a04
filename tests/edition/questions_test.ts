/** The option `edition`, and the questions with which it fails a start. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { describe, test } from "node:test";
import * as z from "zod";
import { edge } from "../../edge.ts";
import { createService, definitionOf, Method, Service, Subscribe } from "../../mod.ts";
import { accountOf, allow, auth, cached, once, outbox, Workflow } from "../../os/mod.ts";
import { EDITION_ROWS } from "../../runtime/model/edition.ts";
import { lineLogger } from "../../runtime/system/log.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";

const edition = 2027;

function process(options = {}) {
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false, level: "warn" });
  return Object.assign(createService({ ...inMemory({ isolated: true }), log, ...options }), { lines });
}

/** Returns a class that leaves each question open. */
function undecided(options, name = "shop") {
  @Service(name, { ...options, interceptor: [] })
  class Shop {
    @Method({ interceptors: [cached({ ttl: 1_000 })], colour: "red" })
    rate() {}

    @Method({ interceptors: [once()] })
    pay() {}

    @Workflow({ http: "POST /orders/:id" })
    order() {}

    @Workflow({ expose: ["cancel"] })
    trial() {}

    @Subscribe("placed", { group: "mail" })
    mail() {}

    @Subscribe("paid", { queue: "bills", everyNode: true })
    bill() {}
  }
  return Shop;
}

/** Returns the rows that a running service has yet to settle. */
async function rowsOf(service, name = "shop") {
  const { editionRows = [] } = await service.call(name, "Debug.Describe", {});
  return editionRows.map(({ row, at }) => `${row}: ${at}`);
}

describe("with the edition", () => {
  test("a start fails with all open questions of all classes, each with what to write", async () => {
    const service = process().handle(undecided({ edition })).handle(undecided({ edition }, "bank"));
    const { message } = await service.start().then(assert.fail, (error) => error);
    const expected = [
      /option "interceptor" of @Service\("\w+"\) \(did you mean "interceptors"\?\): .* Correct its name/,
      /option "colour" of @Method at member "rate": /,
      /option "group" of @Subscribe at member "mail": /,
      /member "rate": cached .* by: \(ctx\) => /,
      /member "pay": once .* compare: /,
      /subscription to "placed": .* queue: "NAME" or everyNode: true/,
      /subscription to "paid": /,
      /member "order": .* perAccount: true/,
      /member "trial": .* perAccount: true/,
    ];
    for (const name of ["shop", "bank"]) {
      const lines = message.split("\n").filter((line) => line.startsWith(`  - ${name}, `));
      assert.equal(lines.length, expected.length, message);
      lines.forEach((line, at) => assert.match(line, expected[at]));
    }
  });

  test("the edge refuses the same questions when its module loads", () => {
    assert.throws(() => edge(undecided({ edition })), /member "rate": cached.*member "pay": once/s);
  });

  test("the suggested lines give no caller the response of another, with allow and with a guard of the program", async () => {
    const suggested = (row) =>
      new Function("accountOf", `return ${/\(ctx\) => .*?(?=\. )/.exec(EDITION_ROWS[row].write)}`)(accountOf);
    const who = (ctx) => accountOf(ctx)?.claims.tenant ?? ctx.metadata.get("user");
    const guard = (next) => (call) => call.metadata.has("user") ? next(call) : assert.fail();
    const [by, compare] = [suggested("sharedBy"), suggested("repeatedBy")];
    @Service("shop", { edition })
    class Shop {
      @Method({ interceptors: [allow("*"), cached({ ttl: 60_000, by })] })
      tenant(_, ctx) {
        return who(ctx);
      }

      @Method({ interceptors: [guard, cached({ ttl: 60_000, by })] })
      user(_, ctx) {
        return who(ctx);
      }

      @Method({ interceptors: [guard, once({ compare })] })
      pay(_, ctx) {
        return who(ctx);
      }
    }
    await using service = process().handle(Shop);
    await service.start();
    const shop = service.client("shop");
    for (const name of ["acme", "globex"]) {
      const token = await service.use(auth).issue({ id: "1", claims: { tenant: name } });
      assert.equal(await shop.tenant(undefined, { metadata: { authorization: `Bearer ${token}` } }), name);
      assert.equal(await shop.user(undefined, { metadata: { user: name } }), name);
    }
    const pay = (user) => shop.pay(undefined, { metadata: { user }, idempotencyKey: "one" });
    assert.equal(await pay("ada"), "ada");
    await assert.rejects(pay("bob"), { status: "invalid_argument" });
  });

  test("each kind of answer lets the service start", async () => {
    @Service("shop", { edition })
    class Shop {
      @Method({ interceptors: [cached({ ttl: 1_000, by: () => "everyone", invalidatedBy: ["changed"] })] })
      rate() {}

      @Method({ interceptors: [once({ by: () => "ada" })] })
      pay() {}

      @Method({ interceptors: [once({ compare: () => "ada" })] })
      refund() {}

      @Workflow({ http: "POST /orders/:id", perAccount: false })
      order() {}

      @Workflow({ expose: ["cancel"], perAccount: true })
      trial() {}

      @Workflow()
      inner() {}

      @Subscribe("placed", { queue: "mail" })
      mail() {}

      @Subscribe("paid", { everyNode: true })
      forget() {}
    }
    await using service = process().handle(Shop);
    await service.start();
    assert.deepEqual(await rowsOf(service), []);
    assert.equal((await service.call("shop", "Debug.Describe", {})).edition, edition);
  });
});

describe("without the edition", () => {
  test("the same class starts, with a warning for the option that is close to a known one", async () => {
    await using service = process().handle(undecided());
    await service.start();
    const warnings = service.lines.filter((line) => line.includes("unknown option"));
    assert.equal(warnings.length, 1, warnings.join("\n"));
    assert.match(warnings[0], /shop.*option=interceptor meant=interceptors/);
  });

  test("the edge gives that warning, too", async () => {
    @Service("shop")
    class Shop {
      @Method({ inptu: z.string() })
      get() {}
    }
    const lines = [];
    const app = edge(Shop, { log: lineLogger((line) => lines.push(line)) });
    await app.fetch(new Request("https://shop.example/healthz"));
    assert.match(lines.join(), /option=inptu meant=input/);
  });

  test("the description has the rows that concern a class, and none whose option is written", async () => {
    const database = { name: "sql", open: () => new DatabaseSync(":memory:") };
    const shopWith = ({ lane, durable, ...ofWorkflow }) => {
      @Service("shop", { uses: [outbox(database, { lane })] })
      class Shop {
        @Method({ interceptors: [allow("*")] })
        async *watch() {}

        @Method()
        async *count() {}

        @Workflow(ofWorkflow)
        order() {}

        @Subscribe("placed", { queue: "mail", durable })
        mail() {}
      }
      return Shop;
    };
    await using open = process().handle(shopWith({}));
    await open.start();
    assert.deepEqual(await rowsOf(open), [
      'expiringStream: member "watch"',
      'durableQueue: subscription to "placed"',
      'blockOnFault: member "order"',
      'deliberateErrors: member "order"',
      'keysFromCause: member "order"',
      'longRetention: member "order"',
      'repeatedStart: member "order"',
      "ownLane: outbox",
      "scopedFirst: outbox",
    ]);
    await using written = process({ settings: { kv: "memory:", auth_expired_streams: "keep" } })
      .handle(shopWith({ lane: "common", onFault: "fail", retention: 5_000, reuseId: true, durable: false }));
    await written.start();
    assert.deepEqual(await rowsOf(written), ['keysFromCause: member "order"', "scopedFirst: outbox"]);
  });
});

describe("the option edition", () => {
  const classWith = (options, base = Object) => {
    @Service("shop", options)
    class Shop extends base {}
    return Shop;
  };

  test("must be known", async () => {
    for (const unknown of [2026, 2028, "2027"]) {
      const message = /edition must be the number 2027: current value is/;
      assert.throws(() => definitionOf(classWith({ edition: unknown })), message);
      assert.throws(
        () => process().handle({ ...definitionOf(classWith({})), edition: unknown }, {}),
        message,
      );
      await assert.rejects(process({ name: "shop", edition: unknown }).start(), message);
    }
  });

  test("may be a program's own option if it is no year, which gets a warning", async () => {
    await using service = process().handle(classWith({ edition: "community" }));
    await service.start();
    assert.equal((await service.call("shop", "Debug.Describe", {})).edition, undefined);
    assert.match(service.lines.join(), /option=edition meant="edition: 2027"/);
    assert.equal(definitionOf(classWith({ edition: 2 })).edition, undefined);
  });

  test("passes to a subclass, so that its base class keeps the defaults that it relies on", () => {
    assert.equal(definitionOf(classWith({}, classWith({ edition }))).edition, edition);
    assert.equal(definitionOf(classWith({})).edition, undefined);
  });

  test("decides the default that --help shows for expired streams", async () => {
    const helpOf = async (options) => {
      const system = createVirtualSystem({ args: ["--help"] });
      await createService({ system }).handle(classWith(options)).run();
      return /--auth_expired_streams .*\(default: (\w+)\)/.exec(system.platform.stdout)[1];
    };
    assert.deepEqual([await helpOf({ edition }), await helpOf({})], ["end", "keep"]);
  });

  test("must be the same in all classes of one service", () => {
    const service = process().handle(classWith({ edition }));
    assert.throws(() => service.handle(classWith({ handler: "Cart" })), /different editions/);
  });

  test("of createService is for functions, and never seems to hold for a class", async () => {
    const question = /shop(\.events)?, subscription to "placed"/;
    await assert.rejects(process({ name: "shop", edition }).subscribe("placed", () => {}).start(), question);
    await assert.rejects(
      process({ edition }).handle(classWith({})).subscribe("placed", () => {}).start(),
      question,
    );
    await assert.rejects(
      process({ name: "shop" }).handle(classWith({ edition })).subscribe("placed", () => {}).start(),
      question,
    );
    const advice = /write @Service\("shop", \{ edition: 2027 \}\)/;
    await assert.rejects(process({ edition }).handle(classWith({})).start(), advice);
    await assert.rejects(
      process({ name: "shop", edition }).handle(classWith({})).subscribe("placed", () => {}).start(),
      advice,
    );
    await using service = process({ name: "shop", edition }).subscribe("placed", () => {}, {
      everyNode: true,
    });
    await service.start();
    assert.equal((await service.call("shop", "Debug.Describe", {})).edition, edition);
  });
});
