// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeaderList } from "./header_list.ts";

function entriesOf(headers) {
  const entries = [];
  headers.forEach((value, name) => entries.push([name, value]));
  return entries;
}

test("the copy of headers reads as the headers do", () => {
  const received = [["Accept", "a"], ["Empty", ""], ["X-Twice", "1"], ["x-twice", "2"], ["accept", "b"]];
  const request = new Request("http://localhost/", { headers: received });
  const [list, { headers }] = [new HeaderList(request), request];
  for (const name of ["accept", "ACCEPT", "empty", "x-twice", "missing", "a"]) {
    assert.equal(list.get(name), headers.get(name), name);
  }
  assert.deepEqual(entriesOf(list).sort(), entriesOf(headers).sort());
});
