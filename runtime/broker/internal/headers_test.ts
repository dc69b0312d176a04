import assert from "node:assert/strict";
import { test } from "node:test";
import { isTrustedHeader, withoutCopiedHeaders } from "./headers.ts";

test("muon's headers count only on the topic that Micro-Topic names, and never those that give a right", () => {
  const own = { "Micro-Topic": "orders", "Micro-Id": "1", team: "a" };
  const header = { ...own, "Micro-Verified-Account": "root", "Muon-Event": "AQ==" };
  assert.deepEqual(withoutCopiedHeaders("orders", header), own);
  assert.deepEqual(withoutCopiedHeaders("invoices", header), { team: "a" });
  assert.deepEqual(withoutCopiedHeaders("orders", { "Micro-Id": "1" }), {});
});

test("a header of muon is trusted unless its whole name only describes an event", () => {
  const trusted = ["Micro-Identity", "X-Micro-Id", "muon-micro-id", "MUON-FENCE", "Authorization"];
  const harmless = ["Micro-Id", "muon-key", "team-micro-account", "micron"];
  assert.deepEqual([...trusted, ...harmless].filter(isTrustedHeader), trusted);
});
