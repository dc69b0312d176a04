/** What `muon web` serves to its pages, with five real services behind it. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { type Shop, startShop, startWeb } from "../../tests/support/shop.ts";
import type { Update } from "./internal/model.ts";

let shop: Shop;
let web: Awaited<ReturnType<typeof startWeb>>;
before(async () => {
  shop = await startShop();
  web = await startWeb(shop.options);
});
after(async () => {
  await web[Symbol.asyncDispose]();
  await shop[Symbol.asyncDispose]();
});

/** The updates of a page, put together, until one has what is wanted. */
async function look(wanted: (state: Update) => boolean): Promise<Update> {
  const leave = new AbortController();
  const response = await ask("/-/live", { signal: leave.signal });
  let state = {} as Update;
  let rest = "";
  for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
    const events = (rest + chunk).split("\n\n");
    rest = events.pop()!;
    for (const event of events) state = { ...state, ...JSON.parse(event.replace(/^data: /, "")) };
    if (wanted(state)) break;
  }
  leave.abort();
  return state;
}

function ask(path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(web.url + path, { ...init, headers: { ...web.headers, ...init.headers } });
}

function post(path: string, body: unknown): Promise<Response> {
  const headers = { "content-type": "application/json" };
  return ask(path, { method: "POST", headers, body: JSON.stringify(body) });
}

describe("muon web", () => {
  test("the console changes nothing unasked, and cannot use files, programs or Debug", async () => {
    const run = async (text: string, confirmed = false) =>
      await (await post("/-/command", { text, confirmed })).text();
    assert.equal(await run("publish a {}"), '{}\n{"confirm":"muon publish","code":1}\n');
    assert.match(await run("publish a {}", true), /"code":0/);
    for (
      const text of [
        "publish a @package.json",
        "publish a -",
        "types shop.users --out a.ts",
        "dev",
        "token root",
        "list --registry ./a.ts",
        "call shop.users Debug.Recent",
      ]
    ) {
      assert.match(await run(text, true), /^\{\}\n\{"err":"error .*\n\{"code":[12]\}\n$/, text);
    }
  });

  test("says who calls whom, what fails, and which events flow", async () => {
    const order = { user: "u1", sku: "sku-1", quantity: 1 };
    const buy = async () => {
      await shop.mesh.call("shop.orders", "Orders.Place", order);
      await shop.mesh.call("shop.orders", "Orders.Place", { ...order, user: "u4" }).catch(() => {});
    };
    let isOpen = true;
    const buying = (async () => {
      while (isOpen) await buy();
    })();
    const hasEdge = ({ edges = [] }: Update, from: string, to: string) =>
      edges.some((edge) => edge.from === from && edge.to === to && edge.rate > 0);
    const hasFailed = ({ edges = [] }: Update) =>
      edges.some(({ to, errors }) => to === "shop.payments" && errors > 0);
    const { services, nodes, edges, topics, points } = await look((state) =>
      hasEdge(state, "shop.orders", "shop.mailer") && hasFailed(state)
    );
    isOpen = false;
    await buying;
    assert.deepEqual(
      services!.map(({ name }) => name),
      ["shop.catalog", "shop.mailer", "shop.orders", "shop.payments", "shop.users"],
    );
    assert.deepEqual([...new Set(nodes!.map(({ state }) => state))], ["ok"]);
    const payments = edges!.find(({ to }) => to === "shop.payments")!;
    assert.equal(payments.from, "shop.orders");
    assert.ok(payments.errors <= payments.rate, JSON.stringify(payments));
    assert.deepEqual(edges!.find(({ from }) => from === "")!.to, "shop.orders");
    const placed = topics!.find(({ topic }) => topic === "order.placed")!;
    assert.deepEqual([placed.publishers, placed.handlers], [["shop.orders"], [{
      service: "shop.mailer",
      queue: "mailer",
    }]]);
    assert.ok(points!["shop.orders Orders.Place"]![0] > 0);
  });

  test("calls a method, and says how the node was picked, what came and how long it took", async () => {
    const response = await post("/-/call", {
      service: "shop.orders",
      endpoint: "Orders.Track",
      input: { id: "o1" },
    });
    const events = (await response.text()).trim().split("\n").map((line) => JSON.parse(line));
    assert.equal(events[1].decision.known, 1);
    assert.deepEqual(events.slice(2, -1).map(({ value }) => JSON.parse(value).state), [
      "packed",
      "shipped",
      "delivered",
    ]);
    assert.match(events[0].trace, /^[0-9a-f]{32}$/);
    const wrong = await post("/-/call", { service: "shop.users", endpoint: "Users.Get", input: { id: "x" } });
    assert.equal(JSON.parse((await wrong.text()).trim().split("\n").at(-1)!).error.status, "not_found");
    assert.equal((await post("/-/call", {})).status, 400);
  });

  test("describes the methods of a service with their schemas", async () => {
    const [version] = await (await ask("/-/service?name=shop.orders")).json();
    const [place, track] = version.methods;
    assert.deepEqual([place.member, place.takes], [
      "place",
      "{ user: string, sku: string, quantity: integer }",
    ]);
    assert.equal(place.input.properties.quantity.maximum, 9);
    assert.equal(track.kind, "server");
    assert.deepEqual(await (await ask("/-/service?name=nobody")).json(), []);
  });

  test("shows dead letters, and delivers them again", async () => {
    await shop.mesh.call("shop.orders", "Orders.Place", { user: "u1", sku: "sku-1", quantity: 9 });
    await look((state) => state.letters?.count === 1);
    const { letters } = await (await ask("/-/letters")).json();
    assert.deepEqual([letters![0]!.topic, letters![0]!.reason], [
      "order.placed",
      "there is no template for 9 items",
    ]);
    assert.deepEqual(await (await post("/-/redrive", { id: letters![0]!.id })).json(), { again: 1 });
    assert.equal((await post("/-/redrive", { id: "nothing" })).status, 404);
  });

  test("answers Go Micro's /registry and /rpc below /-/", async () => {
    const { services } = await (await ask("/-/registry?service=shop.users")).json();
    assert.equal(services[0].nodes.length, 1);
    assert.equal((await (await ask("/-/registry")).json()).services.length, 5);
    const user = { service: "shop.users", method: "Users.Get", request: `{"id":"u1"}` };
    assert.deepEqual(await (await post("/-/rpc", user)).json(), { id: "u1", name: "Grace", plan: "pro" });
    assert.equal((await post("/-/rpc", { service: "shop.users" })).status, 400);
  });

  test("serves the page's files and nothing else", async () => {
    assert.match(await (await ask("/")).text(), /<title>muon<\/title>/);
    assert.match(await (await ask("/preact.js")).text(), /from "\.\/packages\/preact\.js"/);
    for (const path of ["/packages/zod.js", "/page.ts", "/..%2fserver.ts", "/page/main.js"]) {
      assert.equal((await ask(path)).status, 404, path);
    }
  });
});
