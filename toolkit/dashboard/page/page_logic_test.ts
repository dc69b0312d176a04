/** What the page computes, without a browser. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Edge, SpanView, Trace } from "../internal/model.ts";

// The page is JavaScript for browsers: its types are checked by the tsconfig.json beside it.
const load = (name: string) => import(`./${name}.js`);
const { layOutMap } = await load("layout");
const { labelsOf } = await load("labels");
const { wireThrough } = await load("wires");
const { insightsOf, failureOriginOf } = await load("insights");
const { waterfallRowsOf, handlerPart } = await load("waterfall");
const { fieldAt } = await load("form");
const { shellCommandOf } = await load("call_panel");
const { commonPrefix } = await load("format");
const { applyUpdate, withoutPrefix } = await load("state");

const edge = (from: string, to: string): Edge => ({ from, to, rate: 1, errors: 0 });
interface Place {
  readonly column: number;
  readonly y: number;
  readonly height: number;
}

describe("the map", () => {
  test("puts callers to the left of what they call, and leaves a lane for long lines", () => {
    const edges = [edge("", "web"), edge("web", "users"), edge("users", "db"), edge("web", "db")];
    const { places, routes } = layOutMap(edges, { node: 80, lane: 30 });
    const columns = ["", "web", "users", "db"].map((id) => places.get(id).column);
    assert.deepEqual(columns, [0, 1, 2, 3]);
    assert.deepEqual(routes.map(({ path }: { path: string[] }) => path.length), [2, 2, 2, 3]);
  });

  test("puts the labels of lines that fan out beside all lines", () => {
    const wires = [40, 124, 208].map((y) => ({
      edge: edge("a", `b${y}`),
      ...wireThrough([{ left: 0, right: 168, y: 124 }, { left: 268, right: 436, y }]),
    }));
    const labels = labelsOf(wires, []);
    assert.equal(labels.length, 3);
    for (const { x, y, width, height } of labels) {
      for (const point of wires.flatMap(({ points }) => points)) {
        assert.ok(Math.abs(point.x - x) > width / 2 || Math.abs(point.y - y) > height / 2);
      }
    }
  });

  test("has no end in circles, and lets no two services overlap", () => {
    const names = Array.from({ length: 60 }, (_, at) => `s${at}`);
    const edges = names.flatMap((
      name,
      at,
    ) => [edge(name, names[(at * 7 + 1) % 60]!), edge(name, names[(at * 3 + 2) % 60]!)]);
    const { places, height } = layOutMap(edges.filter(({ from, to }) => from !== to), { node: 40, lane: 12 });
    const columns = Map.groupBy(places.values() as Iterable<Place>, ({ column }) => column);
    for (const column of columns.values()) {
      const sorted = column.toSorted((a, b) => a.y - b.y);
      for (const [at, place] of sorted.entries()) {
        const next = sorted[at + 1];
        assert.ok(place.y - place.height / 2 >= -0.01 && place.y + place.height / 2 <= height + 0.01);
        if (next !== undefined) assert.ok(next.y - place.y >= (next.height + place.height) / 2 - 0.01);
      }
    }
  });
});

describe("a request", () => {
  const span = (more: Partial<SpanView>): SpanView => ({
    kind: "server",
    service: "shop",
    endpoint: "Shop.Buy",
    start: 0,
    ms: 10,
    status: "ok",
    ...more,
  });
  const charge = { service: "pay", endpoint: "Pay.Charge", status: "internal" };

  test("is a tree in which caller and callee of a call are one row", () => {
    const trace: Trace = {
      id: "t",
      spans: [
        span({ id: "1", parent: "0" }),
        span({ kind: "client", id: "2", parent: "1", start: 2, ms: 6, from: "shop", ...charge }),
        span({ id: "3", parent: "2", start: 100, ms: 3, ...charge }),
      ],
    };
    const rows = waterfallRowsOf(trace);
    assert.deepEqual(rows.map(({ depth, start }: { depth: number; start: number }) => [depth, start]), [[
      0,
      0,
    ], [1, 2]]);
    assert.deepEqual(
      handlerPart(rows[1]),
      { start: 0.25, width: 0.5 },
      "clocks differ: the handler is in the middle",
    );
    assert.equal(failureOriginOf(trace).id, "3");
  });

  test("is a tree also if only its failed calls were recorded, which have no ids", () => {
    const failed = { status: "internal" };
    const spans = [
      span(failed),
      span({ kind: "client", from: "shop", start: 1, ...charge }),
      span({ start: 2, ...charge }),
    ];
    assert.deepEqual(waterfallRowsOf({ id: "t", spans }).map(({ depth }: { depth: number }) => depth), [
      0,
      1,
    ]);
    assert.equal(failureOriginOf({ id: "t", spans }), spans[2]);
  });
});

test("a form begins with examples and first choices, and invents no number", () => {
  const schema = {
    type: "object",
    properties: {
      id: { type: "string", examples: ["u1"] },
      count: { type: "integer", minimum: 3 },
      plan: { anyOf: [{ enum: ["free", "pro"] }, { type: "null" }] },
      note: { type: "string" },
      inner: { $ref: "#/$defs/Inner" },
    },
    required: ["id", "count", "plan", "inner"],
    $defs: { Inner: { type: "object", properties: { on: { type: "boolean" } }, required: ["on"] } },
  };
  assert.deepEqual(fieldAt({ name: "input", schema, root: schema, isRequired: true }, {}).value, {
    id: "u1",
    plan: "free",
    inner: { on: false },
  });
});

/** Returns the value of a form with these texts, and the attributes of its controls. */
function formOf(schema: object, texts: Record<string, string>) {
  const { value, view } = fieldAt({ name: "input", schema, root: schema, isRequired: true }, texts);
  const controls: { required: boolean; problem: string }[] = [];
  const visit = (node) => {
    if (Array.isArray(node)) return node.forEach(visit);
    node?.ref?.({
      setCustomValidity: (problem) => controls.push({ required: node.props.required, problem }),
    });
    if (node?.props) visit(node.props.children);
  };
  visit(view);
  return { value, controls };
}

test("a number is sent as it was typed, or refused", () => {
  const schema = { type: ["number", "null"] };
  for (const input of [".5", "-.5", "1e20", "9007199254740991"]) {
    assert.equal(JSON.parse(JSON.stringify(formOf(schema, { input }).value)), Number(input));
  }
  for (const input of ["1e999", "9007199254740993", "."]) {
    assert.notEqual(formOf(schema, { input }).controls[0].problem, "", input);
  }
  assert.match(formOf({ type: "array" }, { input: "[-1e999]" }).controls[0].problem, /too large/);
});

test("an optional object is left out again once its controls are as they began", () => {
  const properties = { s: { type: ["string", "null"] }, q: { type: "integer" } };
  const schema = { properties: { o: { properties, required: ["s", "q"] } } };
  assert.equal(formOf(schema, { "input-o-s if empty": "empty text" }).controls[1].required, true);
  const { value, controls } = formOf(schema, { "input-o-s if empty": "null", "input-o-removed": "x" });
  assert.deepEqual([value, controls[1].required], [{}, false]);
});

test("a call can be copied as a command, quoted for a shell", () => {
  assert.equal(
    shellCommandOf({ service: "shop.orders", member: "place" }, { user: "it's me", quantity: 2 }),
    `muon call shop.orders place 'user=it'\\''s me' quantity:=2`,
  );
  assert.equal(
    shellCommandOf({ service: "a", member: "b", node: "4e75" }, { list: [1] }),
    `muon call a b '{"list":[1]}' --node 4e75`,
  );
  assert.equal(shellCommandOf({ service: "a", member: "b" }, undefined), "muon call a b");
});

test("names share what they begin with, up to a dot", () => {
  assert.equal(commonPrefix(["acme.shop.a", "acme.shop.b"]), "acme.shop.");
  assert.equal(commonPrefix(["acme.shop.a", "acme.web"]), "acme.");
  assert.equal(commonPrefix(["a.b", "c.b"]), "");
  assert.equal(commonPrefix(["shop.orders"]), "");
});

test("lines on the map stay when nothing flows", () => {
  const services = (names: readonly string[]) => names.map((name) => ({ name }));
  const first = applyUpdate(undefined, { time: 1, services: services(["a", "b"]), edges: [edge("a", "b")] });
  const quiet = applyUpdate(first, { time: 2, edges: [] });
  assert.deepEqual(quiet.edges, [{ ...edge("a", "b"), rate: 0 }]);
});

test("a finding about failures gets the error of the last one, and a link to that call", () => {
  const span = {
    kind: "consumer",
    service: "mailer",
    endpoint: "order.placed",
    status: "internal",
    start: 1,
  };
  const state = applyUpdate(undefined, {
    time: 1,
    findings: [{
      ok: "warn",
      what: "it fails",
      about: { kind: "failure", service: "mailer", name: "order.placed" },
    }],
    traces: [
      { id: "last", spans: [{ ...span, start: 2, detail: "no table" }] },
      { id: "first", spans: [{ ...span, detail: "no row" }] },
      { id: "other", spans: [{ ...span, start: 3, endpoint: "order.paid", detail: "no column" }] },
    ],
  });
  const [{ cause, href }] = insightsOf(state);
  assert.deepEqual([cause, href], ["no table", "#/calls/last"]);
});

test("a finding about a failure that the page does not have leads to a search", () => {
  const hrefOf = (name) =>
    insightsOf(applyUpdate(undefined, {
      time: 1,
      services: [{ name: "shop", methods: [{ endpoint: "Shop.Tidy", member: "tidy" }] }],
      findings: [{ ok: "warn", what: "it fails", about: { kind: "failure", service: "shop", name } }],
    }))[0].href;
  for (const name of ["Shop.Tidy", "tidy"]) {
    assert.equal(hrefOf(name), "#/calls?service=shop&endpoint=Shop.Tidy&show=failed");
  }
});

test("findings begin where a failure began, and one service does not crowd out the others", () => {
  const failure = (service, name) => (
    { ok: "warn", isUrgent: true, what: `${service} ${name}`, about: { kind: "failure", service, name } }
  );
  const state = applyUpdate(undefined, {
    time: 1,
    edges: [{ from: "", to: "shop", rate: 9, errors: 9 }, { from: "shop", to: "pay", rate: 9, errors: 9 }],
    findings: [
      { ok: "warn", what: "versions" },
      failure("shop", "buy"),
      failure("pay", "a"),
      failure("pay", "b"),
    ],
  });
  assert.deepEqual(insightsOf(state).map(({ title }) => title), ["pay a", "shop buy", "pay b", "versions"]);
});

test("a service that others miss comes first and once, and one that nobody calls after the failures", () => {
  const urgent = (what, about) => ({ ok: "warn", isUrgent: true, what, about });
  const state = applyUpdate(undefined, {
    time: 9_000,
    services: ["old", "pay"].map((name) => ({ name, isGone: true, leftAt: 1_000 })),
    edges: [{ from: "", to: "shop", rate: 9, errors: 9 }, { from: "shop", to: "pay", rate: 9, errors: 9 }],
    findings: [
      { ok: "warn", what: "versions" },
      urgent("shop fails", { kind: "failure", service: "shop", name: "buy" }),
      urgent("shop misses pay", { kind: "absence", service: "pay" }),
    ],
  });
  const insights = insightsOf(state);
  assert.deepEqual(insights.map(({ title }) => title), [
    "shop misses pay",
    "shop fails",
    "old has no node",
    "versions",
  ]);
  assert.equal(insights[0].href, "#/logs?service=pay");
});

test("names keep their common beginning hidden beside muon os, whose names stay whole", () => {
  const names = ["acme.shop.orders", "acme.shop.users", "muon.kv"];
  const state = applyUpdate(undefined, { time: 1, services: names.map((name) => ({ name })) });
  assert.deepEqual(names.map((name) => withoutPrefix(state, name)), ["orders", "users", "muon.kv"]);
});
