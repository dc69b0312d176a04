import assert from "node:assert/strict";
import { test } from "node:test";
import type { EndpointRecord } from "../../plugin.ts";
import { exposureOf } from "./exposure.ts";

const method = (name: string, metadata: Record<string, string> = {}): EndpointRecord => ({
  name,
  request: null,
  response: null,
  metadata: { member: name.slice(name.indexOf(".") + 1).toLowerCase(), ...metadata },
});
const place = method("Orders.Place");
const http = method("Orders.Get", { http: "GET /orders/:id" });

test("nothing is exposed by default, except methods that declare http", () => {
  const { allows } = exposureOf(undefined);
  assert.equal(allows({ name: "shop.orders" }, place), false);
  assert.equal(allows({ name: "shop.orders" }, http), true);
});

test("patterns expose services, methods, and all below a name", () => {
  const allowed = (patterns: string, service = "shop.orders", endpoint = place) =>
    exposureOf(patterns).allows({ name: service }, endpoint);
  for (
    const pattern of [
      "shop.orders",
      "shop.*",
      "*",
      "shop.orders.place",
      "shop.orders.Orders.Place",
      "a, shop.*",
    ]
  ) {
    assert.ok(allowed(pattern), pattern);
  }
  for (const pattern of ["shop", "shop.order", "shop.orders.get", "orders", "shopXorders", ""]) {
    assert.ok(!allowed(pattern), pattern);
  }
  assert.ok(!allowed("shop.orders.place", "shop.orders", method("Orders.Get")));
});

test("an exclusion counts, whatever exposes the method", () => {
  const { allows } = exposureOf("!shop.payments,shop.*,!shop.orders.get");
  assert.equal(
    allows({ name: "shop.payments" }, method("Payments.Refund", { http: "POST /refunds" })),
    false,
  );
  assert.equal(allows({ name: "shop.orders" }, http), false);
  assert.equal(allows({ name: "shop.orders" }, place), true);
});

test("muon's own services and Debug are never exposed", () => {
  const { allows } = exposureOf("*,muon.*,micro.*,shop.orders.Debug.Stats,muon,micro.http.broker");
  for (const name of ["muon.api", "muon", "micro.http.broker", "micro.auth"]) {
    assert.equal(allows({ name }, http), false, name);
  }
  assert.equal(allows({ name: "shop.orders" }, method("Debug.Stats")), false);
  assert.equal(allows({ name: "shop.orders" }, method("Orders.OnPaid", { subscriber: "true" })), false);
  assert.equal(allows({ name: "micromanager" }, http), true);
});

test("a pattern with other characters is refused", () => {
  assert.throws(() => exposureOf("shop.(a|b)"), /one is "shop\.\(a\|b\)"/);
});

test("each dot of a pattern is a dot, and each * stands for any part", () => {
  assert.ok(!exposureOf("acme.shop.orders").allows({ name: "acme.shop-orders" }, place));
  const { allows } = exposureOf("*,!*.internal.*");
  assert.ok(allows({ name: "acme.shop" }, place));
  assert.ok(!allows({ name: "acme.internal.orders" }, place));
});
