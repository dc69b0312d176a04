import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Intercept, Method, Service, Subscribe } from "../../mod.ts";
import { contract } from "../contract.ts";
import { Every, once, Workflow } from "../../os/mod.ts";
import { definitionOf } from "../scan.ts";

const [guard, other, ofClass] = [(next) => next, (next) => next, (next) => next];
const stored = once({ by: () => "all" });
const guarded = { interceptors: [guard] };

const interceptorsBy = (key, list) => Object.fromEntries(list.map((one) => [one[key], one.interceptors]));

test("a method that a subclass decorates again keeps its interceptors, unless the subclass writes an empty list", () => {
  class Base {
    @Method(guarded)
    kept() {}
    @Method(guarded)
    keptTwice() {}
    @Method(guarded)
    opened() {}
    @Method(guarded)
    added() {}
    @Method(guarded)
    repeated() {}
    @Method({ interceptors: [guard, stored] })
    last() {}
    @Method({ interceptors: [ofClass, guard] })
    moved() {}
    @Method()
    plain() {}
  }
  class Middle extends Base {
    @Method()
    override keptTwice() {}
    @Method({ interceptors: [] })
    override opened() {}
  }
  @Service("shop", { interceptors: [ofClass] })
  class Shop extends Middle {
    @Method({ timeout: 9 })
    override kept() {}
    @Method()
    override keptTwice() {}
    @Method()
    override opened() {}
    @Method({ interceptors: [other] })
    override added() {}
    @Method({ interceptors: [other, guard] })
    override repeated() {}
    @Method({ interceptors: [other] })
    override last() {}
    @Method()
    override moved() {}
    @Method()
    override plain() {}
  }
  const { endpoints } = definitionOf(Shop);
  assert.deepEqual(interceptorsBy("member", endpoints), {
    kept: [guard],
    keptTwice: [guard],
    opened: undefined,
    added: [guard, other],
    repeated: [guard, other],
    last: [guard, other, stored],
    moved: [guard],
    plain: undefined,
  });
  assert.equal(endpoints[0].timeout, 9);
});

test("a subscription keeps the interceptors of its topic, and gets all for a new topic", () => {
  class Base {
    @Subscribe("a", { interceptors: [guard, ofClass], everyNode: true })
    @Subscribe("b", { interceptors: [other], everyNode: true })
    heard() {}
  }
  @Service("shop", { interceptors: [ofClass] })
  class Shop extends Base {
    @Subscribe("a", { everyNode: true })
    @Subscribe("b", { everyNode: true })
    @Subscribe("c", { everyNode: true })
    override heard() {}
  }
  const { a, b, c } = interceptorsBy("topic", definitionOf(Shop).subscriptions);
  assert.deepEqual([a, b, new Set(c)], [[guard, ofClass], [other], new Set([guard, ofClass, other])]);
});

test("a workflow keeps its interceptors for all operations, and a job gets none", () => {
  class Base {
    @Workflow(guarded)
    order() {}
    @Workflow(guarded)
    opened() {}
    @Method(guarded)
    report() {}
  }
  class Middle extends Base {
    @Workflow({})
    override order() {}
  }
  @Service("shop")
  class Shop extends Middle {
    @Workflow({})
    override order() {}
    @Workflow({ interceptors: [] })
    override opened() {}
    @Every("1h")
    override report() {}
  }
  const { endpoints, jobs } = definitionOf(Shop);
  const { orderStart, orderResult, openedStart } = interceptorsBy("member", endpoints);
  assert.deepEqual([orderStart, orderResult, openedStart], [[guard], [guard], []]);
  assert.equal(interceptorsBy("member", jobs).report, undefined);
});

test("a method keeps the interceptors of all decorators of the member that it overrides", () => {
  class Base {
    @Intercept(guard)
    @Intercept(other)
    list() {}
  }
  @Service("shop")
  class Shop extends Base {
    @Method()
    override list() {}
  }
  assert.deepEqual(new Set(definitionOf(Shop).endpoints[0].interceptors), new Set([guard, other]));
});

test("@Intercept, a subscription and a workflow of a subclass add to the interceptors of the base", () => {
  @Service(contract("shop", { refund: {} }))
  class Base {
    @Intercept(guard)
    refund() {}
    @Subscribe("a", { ...guarded, everyNode: true })
    heard() {}
    @Workflow(guarded)
    order() {}
  }
  class Shop extends Base {
    @Intercept(other)
    @Intercept(ofClass)
    override refund() {}
    @Subscribe("a", { interceptors: [other], everyNode: true })
    override heard() {}
    @Workflow({ interceptors: [other] })
    override order() {}
  }
  const { endpoints, subscriptions } = definitionOf(Shop);
  const { refund, orderStart, orderCancel } = interceptorsBy("member", endpoints);
  assert.deepEqual(refund, [guard, other, ofClass]);
  for (const interceptors of [orderStart, orderCancel, subscriptions[0].interceptors]) {
    assert.deepEqual(interceptors, [guard, other]);
  }
});

test("an invalid list of a subclass is reported, and not merged", () => {
  class Base {
    @Method(guarded)
    refund() {}
  }
  for (const interceptors of [guard, undefined, [undefined]]) {
    @Service("shop")
    class Shop extends Base {
      @Method({ interceptors })
      override refund() {}
    }
    assert.throws(() => definitionOf(Shop), /member "refund".*interceptors/);
  }
});

test("a subclass that repeats once learns that it has inherited it", () => {
  class Base {
    @Method({ interceptors: [stored] })
    pay() {}
  }
  @Service("shop")
  class Shop extends Base {
    @Method({ interceptors: [once({ by: () => "all" })] })
    override pay() {}
  }
  assert.throws(() => createService().handle(Shop), /a subclass inherits that of its base class/);
});
