// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutAdditions } from "./additions.ts";

const HELP = "Flags\n  --json  Print JSON\n  --watch Keep running";
const MORE_HELP = "Flags\n  --json     Print JSON\n  --sorted N Sort\n  --watch    Keep running\nA note.";

const ADDED = [
  ...["$ muon help", "$ muon help list", "$ muon call --help", "@muon help"].map((
    line,
  ) => [line, HELP, MORE_HELP]),
  ["$ muon  # nothing runs", "  Look  list  get\nTry it", "  Look  list  top  get\n  Test  load\nTry it"],
  ["$ muon completion words -- c", "call\tCalls", "call\tCalls\ncount\tCounts"],
  ["$ muon completion words -- call --", "--why\tSays why", "--new\tIs new\n--why\tSays why"],
  [
    "$ muon stats --json",
    '[{"a":{"b":1}}]\n{"c":null}',
    '[{"new":2,"a":{"b":1,"new":[]}}]\n{"c":null,"new":3}',
  ],
  ["$ muon get x --json", '2> {"code":404}\nexit 1', '2> {"code":404,"next":"muon list"}\nexit 1'],
  ["$ muon --json", '{"commands":["list","get"]}', '{"commands":["list","top","get"]}'],
  ["$ muon help --json", '[{"name":"a","flags":{}}]', '[{"name":"new"},{"name":"a","flags":{"x":{}}}]'],
  ["$ muon help flags --json", JSON.stringify({ text: HELP }), JSON.stringify({ text: MORE_HELP })],
];

const CHANGED = [
  ["$ muon help list", HELP, MORE_HELP.replace("  --json     Print JSON\n", "")],
  ["$ muon help list", HELP, MORE_HELP.replace("Print JSON", "Print no JSON")],
  ["$ muon help list", "first\nsecond", "second\nfirst"],
  ["$ muon help list", HELP, `${HELP}\nexit 1`],
  ["$ muon help list", HELP, `2> a warning\n${HELP}`],
  ["$ muon", "  Look  list  get", "  Look  list  top"],
  ["$ muon", "Try it", "Try not it"],
  ["$ muon list", "a", "a\nb"],
  ["$ muon list", "a  b", "a   b"],
  ["$ muon dev -- --help", "a", "a\nb"],
  ["$ muon completion words -- call shop.", "shop.a", "shop.a\nshop.b"],
  ["$ muon call a b", '{"a":1}', '{"a":1,"b":2}'],
  ["$ muon help --json", '[{"name":"a"},{"name":"b"}]', '[{"name":"a"},{"name":"c"}]'],
  ["$ muon help --json", '{"summary":"a"}', '{"summary":"a\\nb"}'],
  ["$ muon help flags --json", JSON.stringify({ text: MORE_HELP }), JSON.stringify({ text: HELP })],
  ...[
    ['{"a":1,"b":null}', '{"a":1,"c":null}'],
    ['{"a":{"b":1}}', '{"a":{"b":2}}'],
    ['{"a":1}', '{"a":"1"}'],
    ['{"a":{}}', '{"a":[]}'],
    ['{"a":9007199254740993}', '{"a":9007199254740992}'],
    ['{"a":"b\\nc"}', '{"a":"b\\nc\\nd"}'],
    ["[1]", "[1,2]"],
    ["{}", "{}\n{}"],
    ["{}", "2> {}"],
    ["{}", "no JSON"],
    ["{}\nexit 1", "{}\nexit 2"],
  ].map((outputs) => ["$ muon list --json", ...outputs]),
];

const fileOf = (command, output) => `$ muon version\n1\n\n${command}\n${output}\n\n$ muon list\nshop\n`;

test("new lines of help and new fields of --json are no difference", () => {
  for (const [command, was, now] of ADDED) {
    assert.equal(withoutAdditions(fileOf(command, now), fileOf(command, was)), fileOf(command, was));
  }
});

test("all that is removed or changed stays a difference, and so does an addition to other output", () => {
  const removed = ADDED.map(([command, was, now]) => [command, now, was]);
  for (const [command, was, now] of [...CHANGED, ...removed]) {
    assert.equal(withoutAdditions(fileOf(command, now), fileOf(command, was)), fileOf(command, now));
  }
});

test("a command that is gone or replaced stays a difference", () => {
  const released = "$ muon help a\ntext\n\n$ muon help b\ntext\n";
  for (const current of ["$ muon help a\ntext\n\n", released.replace("help b", "help c")]) {
    assert.equal(withoutAdditions(current, released), current);
  }
});
