import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem, VirtualClock } from "../../testing.ts";
import { VirtualFiles } from "../../testing/virtual_platform.ts";
import { startWeb } from "../../tests/support/shop.ts";
import { dashboardAccess } from "./token.ts";

const GIVEN = "0123456789abcdef";
const accessOn = (machine, line = {}, given = undefined) =>
  dashboardAccess({ system: createVirtualSystem(machine), options: {}, ...line }, given);

test("without a given token, a user gets the same one at each start, and another user gets another", async () => {
  const files = new VirtualFiles(new VirtualClock());
  const { token, linkTo } = await accessOn({ files, seed: 1 });
  assert.match(token, /^[\da-f]{32}$/);
  assert.equal(linkTo("http://a"), `http://a/?token=${token}`);
  assert.equal((await accessOn({ files, seed: 2 })).token, token);
  assert.notEqual((await accessOn({ seed: 2 })).token, token);
});

test("a given token is not printed, and an empty variable is refused", async () => {
  const env = { MUON_WEB_TOKEN: "" };
  const { token, linkTo } = await accessOn({ env }, {}, GIVEN);
  assert.deepEqual([token, linkTo("http://a")], [GIVEN, "http://a"]);
  await assert.rejects(accessOn({ env }), /MUON_WEB_TOKEN is empty/);
});

test("a short token is refused under the name of the flag or the variable that has it", async () => {
  const env = { MUON_WEB_TOKEN: GIVEN.slice(1) };
  await assert.rejects(accessOn({ env }, {}, GIVEN.slice(1)), /: MUON_WEB_TOKEN must have at least 16/);
  await assert.rejects(accessOn({ env }, {}, "other"), /: --web_token must have at least 16/);
});

test("only client certificates that are in force replace the token", async () => {
  const options = { tls: { clientCa: "ca" } };
  assert.equal((await accessOn({}, { options })).token, undefined);
  assert.equal((await accessOn({}, { options }, GIVEN)).token, GIVEN);
  assert.ok((await accessOn({}, { options, tlsEnabled: false })).token);
  assert.ok((await accessOn({}, { options: { tls: { cert: "c" } } })).token);
});

test("muon web serves only a browser that has followed its link", async () => {
  await using web = await startWeb({ registry: "memory", broker: "memory" });
  const statusWith = async (headers) => {
    const response = await fetch(`${web.url}/-/registry`, { headers });
    await response.text();
    return response.status;
  };
  assert.equal(await statusWith({}), 401);
  const { headers } = await fetch(web.link, { redirect: "manual" });
  assert.equal(await statusWith({ cookie: headers.get("set-cookie").split(";")[0] }), 200);
});
