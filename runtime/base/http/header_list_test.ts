import assert from "node:assert/strict";
import { test } from "node:test";
import { HeaderList } from "./header_list.ts";

function entriesOf(headers) {
  const entries = [];
  headers.forEach((value, name) => entries.push([name, value]));
  return entries;
}

test("a copy and a list of received headers read as a Headers does", () => {
  const received = [["Accept", "a"], ["Empty", ""], ["X-Twice", "1"], ["x-twice", "2"], ["accept", "b"]];
  const headers = new Headers(received);
  const appended = new HeaderList();
  for (const [name, value] of received) appended.append(name, value);
  for (const list of [HeaderList.of(headers), appended]) {
    for (const name of ["accept", "ACCEPT", "empty", "x-twice", "missing", "a"]) {
      assert.equal(list.get(name), headers.get(name), name);
    }
    assert.deepEqual(entriesOf(list).sort(), entriesOf(headers).sort());
  }
});
