import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, jsonLogger, Method, Service, Subscribe } from "../mod.ts";
import { inMemory } from "../testing.ts";

test("the start warns of each member whose interceptors a subclass drops without naming its own", async () => {
  const [guard, ofClass] = [(next) => next, (next) => next];
  const guarded = { interceptors: [guard] };
  class Base {
    @Method(guarded)
    dropped() {}
    @Method(guarded)
    droppedTwice() {}
    @Method(guarded)
    opened() {}
    @Method(guarded)
    inherited() {}
    @Method({ interceptors: [ofClass] })
    moved() {}
    @Method()
    plain() {}
    @Subscribe("a", { ...guarded, everyNode: true })
    heard() {}
  }
  class Middle extends Base {
    @Method()
    override droppedTwice() {}
    @Method({ interceptors: [] })
    override opened() {}
  }
  @Service("shop", { interceptors: [ofClass] })
  class Shop extends Middle {
    @Method({ timeout: 9 })
    override dropped() {}
    @Method()
    override droppedTwice() {}
    @Method()
    override opened() {}
    override inherited() {}
    @Method()
    override moved() {}
    @Method()
    override plain() {}
    @Subscribe("a", { everyNode: true })
    override heard() {}
  }
  const warned = [];
  const log = jsonLogger((line) => warned.push(JSON.parse(line).member), { level: "warn" });
  await using service = createService({ ...inMemory({ isolated: true }), log }).handle(Shop);
  await service.start();
  assert.deepEqual(warned, ["Shop.dropped", "Shop.droppedTwice", "Shop.heard"]);
});
