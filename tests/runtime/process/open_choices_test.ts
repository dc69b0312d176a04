/** A program that leaves a choice open, or has an unknown option, does not start. The error says what to write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { edge } from "../../../edge/mod.ts";
import { createService, definitionOf, Method, Service, SILENT, Subscribe } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

const process = () => createService({ ...inMemory({ isolated: true }), name: "shop", log: SILENT });
const RECEIVERS = /write either queue: "NAME" or everyNode: true/;

@Service("shop", { interceptor: [] })
class Undecided {
  @Method({ colour: "red" })
  rate() {}

  @Subscribe("placed", { group: "mail" })
  mail() {}

  @Subscribe("paid", { queue: "bills", everyNode: true })
  bill() {}
}

test("a class fails with all its open choices, in a process and on the edge", () => {
  const expected = [
    /@Service\("shop"\) has no option "interceptor"; did you mean "interceptors"\?/,
    /member "rate": @Method has no option "colour": correct its name, or remove it/,
    /member "mail": @Subscribe has no option "group"/,
    new RegExp(`member "mail": .*${RECEIVERS.source}`),
    new RegExp(`member "bill": .*${RECEIVERS.source}`),
  ];
  for (const serve of [() => process().handle(Undecided), () => edge(Undecided)]) {
    assert.throws(serve, ({ message }) => {
      const lines = message.split("\n").slice(1);
      assert.equal(lines.length, expected.length, message);
      lines.forEach((line, at) => assert.match(line, expected[at]));
      return true;
    });
  }
});

test("a function and a written definition must say who receives an event, too", () => {
  @Service("shop")
  class Empty {}
  for (const options of [{}, { everyNode: false }, { queue: "mail", everyNode: true }]) {
    assert.throws(() => process().subscribe("placed", () => {}, options), RECEIVERS);
    const subscriptions = [{ topic: "placed", member: "mail", ...options }];
    assert.throws(
      () => process().handle({ ...definitionOf(Empty), subscriptions }, { mail() {} }),
      RECEIVERS,
    );
  }
});

test("each kind of answer lets the service start", async () => {
  @Service("shop")
  class Shop {
    @Subscribe("placed", { queue: "mail", everyNode: false })
    mail() {}

    @Subscribe("paid", { everyNode: true })
    forget() {}
  }
  await using service = process().handle(Shop).subscribe("sent", () => {}, { queue: "audit" });
  await service.start();
  const { subscriptions } = await service.call("shop", "Debug.Describe", {});
  assert.deepEqual(subscriptions.map(({ topic }) => topic), ["placed", "paid", "sent"]);
});
