/** The tables of docs/reference/flags.md say what the code says. */
// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "node:test";
import { connect, SILENT } from "../../mod.ts";
import { STORED_RETRY } from "../../runtime/broker/internal/delivery_policy.ts";
import { SERVICE_DEFAULTS, WAIT_TIMEOUT } from "../../runtime/config/options.ts";
import { CALL_POLICY, LIMITS } from "../../runtime/base/model/policy.ts";
import { EJECTION } from "../../runtime/selector/ejection.ts";
import { ROOT } from "../../tools/runtimes.ts";

const UNITS: Readonly<Record<string, number>> = {
  "": 1,
  B: 1,
  KiB: 1_024,
  MiB: 1_048_576,
  ms: 1,
  s: 1_000,
  min: 60_000,
  h: 3_600_000,
};

async function rowsOf(page: string): Promise<string[][]> {
  const lines = (await readFile(join(ROOT, page), "utf8")).split("\n").filter((line) => line.startsWith("|"));
  return lines.map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));
}

function numberOf(value: string): number {
  if (value === "no limit") return Infinity;
  const [, number = "", unit = ""] = /^([\d,]+)(?: (\w+))?$/.exec(value) ?? [];
  assert.ok(number !== "" && unit in UNITS, `"${value}" is a number with a unit`);
  return Number(number.replaceAll(",", "")) * UNITS[unit]!;
}

const rows = await rowsOf("docs/reference/flags.md");

describe("docs/reference/flags.md", () => {
  test("has the default of each option", () => {
    const groups = { policy: CALL_POLICY, limits: LIMITS, ejection: EJECTION, eventRetry: STORED_RETRY };
    const fields = Object.entries(groups).flatMap(([group, defaults]) =>
      Object.entries(defaults).map(([name, value]) => [`${group}.${name}`, value])
    );
    const listed = rows.filter(([option = ""]) => option.startsWith("`"))
      .map(([option = "", , value = ""]) => [option.replaceAll("`", ""), numberOf(value)]);
    assert.deepEqual(Object.fromEntries(listed), {
      ...Object.fromEntries(fields),
      ...SERVICE_DEFAULTS,
      waitTimeout: WAIT_TIMEOUT,
      maxConcurrentCalls: Infinity,
    });
  });

  test("names all there is to choose from", async () => {
    for (const what of ["registry", "broker", "transport", "selector"]) {
      const [, chosen = "", others = ""] = rows.find(([first]) => first === what)!;
      const said = new Set([...`${chosen} ${others}`.matchAll(/`(\w+)`/g)].map(([, name]) => name!));
      await assert.rejects(connect({ [what]: "nonesuch", log: SILENT }), (error: TypeError) => {
        const [, list = ""] = /there is ([\w, ]+)/.exec(error.message) ?? [];
        assert.deepEqual([...said].toSorted(), list.split(", ").toSorted(), error.message);
        return true;
      });
    }
  });
});
