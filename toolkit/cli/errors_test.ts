import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../command_line.ts";
import type { Status } from "../../plugin.ts";
import { failureOf } from "./errors.ts";

test("an unknown caller and a caller without access get different hints", () => {
  const hint = (status: Status) =>
    failureOf(new MuonError(status, "refused", { where: { service: "shop" } }))!.next;
  assert.match(hint("unauthenticated"), /^send a token: .*MUON_AUTH_TOKEN.*muon token/);
  assert.match(hint("permission_denied"), /with access: .*MUON_AUTH_TOKEN.*muon token ACCOUNT SCOPE/);
});
