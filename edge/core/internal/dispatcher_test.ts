/** The door is used directly here, as `edge` accepts WebSockets only on Deno's and workerd's own servers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { headOf } from "../../../adapters/workers/request.ts";
import { EDGE_PROOF, EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import { jsonLogger } from "../../../runtime/base/log/log.ts";
import { EdgeDispatcher } from "./dispatcher.ts";

const key = new EdgeKey("0123456789abcdef", { wall: () => 0 });
const PROVED = { [EDGE_PROOF]: await key.proofFor("shop.example:443") };
const SOCKET = { upgrade: "websocket", "sec-websocket-protocol": "chat" };

/** Returns a protocol that responds with its name, at the paths that have that name in them. */
const protocolAt = (name, more) => ({
  name,
  matches: ({ path }) => path.includes(name),
  fetch: () => new Response(name),
  ...more,
});

function start(options = {}) {
  const lines = [];
  const door = new EdgeDispatcher({
    closed: true,
    key,
    log: jsonLogger((line) => lines.push(line), { level: "debug" }),
    ...options,
  });
  const ask = (path, { headers, ...more } = {}) => {
    const request = new Request(`https://shop.example${path}`, { headers });
    return door.answer({ request, head: headOf(request), peer: { address: "peer" }, ...more });
  };
  return { door, lines, ask };
}

test("strangers reach open protocols, inner ones unless the door is closed, and never proved ones", async () => {
  for (const closed of [false, true]) {
    const { door, ask } = start({ closed });
    const kinds = ["open", "inner", "proved"];
    for (const access of kinds) door.mount(protocolAt(access), access);
    const statuses = (how) => Promise.all(kinds.map(async (access) => (await ask(`/${access}`, how)).status));
    assert.deepEqual(await statuses(), [200, closed ? 403 : 200, 403]);
    assert.deepEqual(await statuses({ headers: PROVED }), [200, 200, 200]);
    assert.deepEqual(await statuses({ trusted: true }), [200, 200, 200]);
  }
});

test("without a secret, no proof holds", async () => {
  const { door, ask } = start({ key: undefined });
  door.mount(protocolAt("calls"), "inner");
  const { code, message } = await (await ask("/calls", { headers: PROVED })).json();
  assert.equal(code, "permission_denied");
  assert.match(message, /has no MUON_EDGE_SECRET/);
});

test("the site gets only those requests of a closed protocol that it yields, and that have a route", async () => {
  const { door, ask } = start();
  const yields = ({ path }) => path.includes("unknown");
  door.mount(protocolAt("calls", { yields }), "inner");
  door.mount(protocolAt("firm"), "inner");
  door.site = { hasRoute: ({ path }) => path.includes("route"), respond: () => new Response("route") };
  assert.equal(await (await ask("/calls/unknown/route")).text(), "route");
  for (const path of ["/calls/route", "/calls/unknown", "/firm/route"]) {
    assert.equal((await ask(path)).status, 403, path);
  }
});

test("a WebSocket is accepted only with a proof and a subprotocol that is served", async () => {
  const { door, ask } = start();
  const opened = [];
  const socket = (one, peer) => opened.push([one, peer.address]);
  door.mount(protocolAt("calls", { subprotocol: "chat", maxMessage: 9, socket }), "inner");
  const upgrade = ({ open, ...how }) => {
    open("socket");
    return Response.json(how);
  };
  const headers = { ...SOCKET, ...PROVED };
  assert.equal((await ask("/calls", { headers: SOCKET, upgrade })).status, 403);
  assert.equal(
    (await ask("/calls", { headers: { ...headers, "sec-websocket-protocol": "x" }, upgrade })).status,
    400,
  );
  assert.equal(await (await ask("/calls", { headers })).text(), "calls", "the platform has no WebSockets");
  assert.equal(await (await ask("/calls", { headers: PROVED, upgrade })).text(), "calls");
  assert.deepEqual(await (await ask("/calls", { headers, upgrade })).json(), {
    subprotocol: "chat",
    maxMessage: 9,
  });
  assert.deepEqual(opened, [["socket", "peer"]]);
});

test("an unknown path gets 404, a protocol that throws 500, and only the log has its error", async () => {
  const { door, ask, lines } = start();
  door.mount(protocolAt("calls", { fetch: () => Promise.reject(new Error("s3cret")) }), "open");
  assert.equal((await ask("/nothing")).status, 404);
  const response = await ask("/calls");
  assert.equal(response.status, 500);
  assert.doesNotMatch(await response.text(), /s3cret/);
  assert.match(lines.join(), /\/nothing.*s3cret/s);
});
