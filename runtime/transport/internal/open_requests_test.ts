import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { RequestRoom, SocketlessConnection } from "./open_requests.ts";

class Calls extends SocketlessConnection<string> {
  readonly aborted: string[] = [];
  readonly add = this.addCall;
  readonly remove = this.removeCall;
  readonly stop = this.stopAccepting;

  protected abortCall(call: string): void {
    this.aborted.push(call);
    this.removeCall(call);
  }

  isClosed(): Promise<boolean> {
    return Promise.race([this.closed.then(() => true), Promise.resolve().then().then(() => false)]);
  }
}

test("connections that share a fetch report its load, and a call that leaves twice counts once", async () => {
  const room = new RequestRoom(4);
  const [first, second] = [new Calls(room), new Calls(room)];
  first.add("a");
  second.add("b");
  assert.deepEqual([first.inflight, first.load], [1, 0.5]);
  first.remove("a");
  first.remove("a");
  assert.deepEqual([first.inflight, first.load], [0, 0.25]);
  assert.deepEqual([first.accepting, await first.isClosed()], [true, false]);
  assert.equal(new Calls().load, 0);
});

test("a connection that has given up its node closes after its last call, with the first reason", async () => {
  const connection = new Calls();
  const reason = new MuonError("unavailable", "first");
  connection.add("a");
  connection.stop(reason);
  connection.stop(new MuonError("unavailable", "second"));
  assert.deepEqual([connection.accepting, await connection.isClosed()], [false, false]);
  connection.remove("a");
  assert.equal(await connection.closed, reason);
});

test("draining waits for the calls until the signal, and disposing aborts them", async () => {
  const connection = new Calls();
  connection.add("a");
  connection.add("b");
  const controller = new AbortController();
  const drained = connection.drain(controller.signal).then(() => controller.signal.aborted);
  assert.deepEqual([connection.accepting, await connection.isClosed()], [false, false]);
  controller.abort();
  assert.equal(await drained, true);
  await connection[Symbol.asyncDispose]();
  assert.deepEqual(connection.aborted, ["a", "b"]);
  assert.equal(await connection.closed, undefined);
});
