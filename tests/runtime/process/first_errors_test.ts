// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

// It needs a new process: this one may have loaded `node:http`.
test("a process survives if its first two HTTP responses are errors in the same turn", async () => {
  await using server = spawnOn(currentRuntime(), "tests/fixtures/two_errors.ts");
  const [, port] = await server.ready(/listening on .*:(\d+)\n/);
  await Promise.all([1, 2].map(async () => {
    const socket = connect(Number(port), "127.0.0.1");
    socket.write("POST /a HTTP/1.1\r\nhost: a\r\ncontent-length: 2\r\n\r\n{}");
    const [response] = await Promise.race([once(socket, "data"), once(socket, "end")]);
    socket.destroy();
    assert.match(String(response), /^HTTP\/1\.1 409 Conflict\r\n/, server.stderr);
  }));
});
