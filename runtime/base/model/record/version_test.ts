import assert from "node:assert/strict";
import { test } from "node:test";
import semver from "semver";
import { seeded } from "../../system/random.ts";
import { parseVersionRange } from "./version.ts";

const { random } = { random: seeded(1) };
const of = <T>(list: readonly T[]): T => list[Math.floor(random.next() * list.length)]!;
const maybe = (chance: number, text: () => string): string => random.next() < chance ? text() : "";

const NUMBERS = ["0", "0", "1", "1", "2", "3", "10"];
const PRERELEASES = [
  "-0",
  "-1",
  "-alpha",
  "-alpha.1",
  "-alpha.2",
  "-beta",
  "-beta.11",
  "-rc.1.x",
  "-1a",
  "--",
  "-A",
];
const BUILDS = ["+build", "+5", "+a.b-c"];

function version(): string {
  return `${maybe(0.1, () => "v")}${of(NUMBERS)}.${of(NUMBERS)}.${of(NUMBERS)}` +
    maybe(0.3, () => of(PRERELEASES)) + maybe(0.1, () => of(BUILDS));
}

function partial(): string {
  const part = () => of([...NUMBERS, ...NUMBERS, "x", "X", "*"]);
  return of([version, version, () => `${part()}.${part()}`, part, () => `${part()}.${part()}.${part()}`])();
}

function range(): string {
  const comparator = () =>
    `${of(["", "", "^", "^", "~", "~>", ">", ">=", "<", "<=", "="])}${maybe(0.2, () => " ")}${partial()}`;
  const side = () =>
    random.next() < 0.2
      ? `${partial()} - ${partial()}`
      : Array.from({ length: of([1, 1, 1, 2, 2, 3]) }, comparator).join(of([" ", "  "]));
  return Array.from({ length: of([1, 1, 1, 2, 3]) }, side).join(of(["||", " || "]));
}

test("a version is in a range exactly where npm's semver says so, for thousands of random pairs", () => {
  let within = 0;
  for (let i = 0; i < 1_500; i++) {
    const wanted = range();
    if (semver.validRange(wanted) === null) {
      assert.throws(() => parseVersionRange(wanted), TypeError, wanted);
      continue;
    }
    const fits = parseVersionRange(wanted);
    for (let j = 0; j < 8; j++) {
      const given = version();
      const expected = semver.satisfies(given, wanted);
      assert.equal(fits(given), expected, `${given} in ${JSON.stringify(wanted)}`);
      if (expected) within++;
    }
  }
  assert.ok(within > 1_000 && within < 11_000, `both answers are tried: ${within}`);
});

test("a range that npm's semver rejects is rejected, or is the name of one version", () => {
  const characters = [..."0123.xX*^~<>=|- v+ab"];
  for (let i = 0; i < 6_000; i++) {
    const text = Array.from({ length: 1 + Math.floor(random.next() * 8) }, () => of(characters)).join("");
    // Its parser takes these, too, but its documentation does not name them.
    if (/vv|v=|==/.test(text)) continue;
    let fits;
    try {
      fits = parseVersionRange(text);
    } catch (error) {
      assert.ok(error instanceof TypeError);
      continue;
    }
    const valid = semver.validRange(text) !== null;
    for (let j = 0; j < 5; j++) {
      const given = version();
      if (valid) {
        assert.equal(fits(given), semver.satisfies(given, text), `${given} in ${JSON.stringify(text)}`);
      } else if (!text.includes("||")) {
        assert.equal(fits(given), false, `${given} in ${JSON.stringify(text)}`);
      }
    }
  }
});

test("a version that is not a number matches only itself", () => {
  for (const name of ["latest", "canary-2", "2024-11-03", "3fa9c1d", "1.2.3.4", "v2-beta"]) {
    const fits = parseVersionRange(name);
    assert.ok(fits(name), name);
    for (const other of ["1.0.0", "2.0.0", "Latest", "latest2"]) {
      assert.ok(!fits(other), `${other} is no ${name}`);
    }
    for (const wanted of ["*", "", "^1", ">=0.0.0", "x"]) {
      assert.ok(!parseVersionRange(wanted)(name), `${name} is not in "${wanted}"`);
    }
  }
  const either = parseVersionRange("latest || ^2");
  assert.ok(either("latest") && either("2.1.0") && !either("1.0.0"));
});

test("a service's version may leave out its last numbers", () => {
  assert.ok(parseVersionRange("^1.2")("1.2"));
  assert.ok(parseVersionRange("^1")("1"));
  assert.ok(parseVersionRange("1.0")("1.0"));
  assert.ok(parseVersionRange("1.0.0")("1.0"));
  assert.ok(!parseVersionRange("^1.2")("1.1"));
  assert.ok(!parseVersionRange("^1.2")("2"));
});

test("the error for an invalid version range shows its value", () => {
  for (
    const wrong of [
      "^^1",
      "^latest",
      ">=",
      "1.2.3 and more",
      "^1.2.3.4",
      "||^",
      "1 - ",
      "^01.2",
      "!1",
      "^99999999999999999999",
    ]
  ) {
    assert.throws(() => parseVersionRange(wrong), (error: TypeError) => {
      assert.ok(error instanceof TypeError);
      assert.ok(error.message.includes(JSON.stringify(wrong)), error.message);
      return true;
    }, wrong);
  }
  assert.throws(() => parseVersionRange(1 as unknown as string), /current value is 1$/);
  assert.throws(() => parseVersionRange("1".repeat(300)), TypeError);
});
