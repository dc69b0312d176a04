import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { MuonError } from "../../base/model/errors.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { socketPair } from "../memory/socket_pair.ts";
import type { Connection } from "../transport.ts";
import { ConnectionFactory, ServerConnections } from "./connections.ts";
import { testHead } from "../../../tests/support/worlds/muon_v1.ts";

describe("connections beyond maxConnections", () => {
  test("connections beyond the limit are refused without processing their calls, until others have closed", async () => {
    const system = createVirtualSystem();
    const maker = new ConnectionFactory({ system, wire: { maxConnections: 2 } });
    const seen: Connection[] = [];
    let served = 0;
    const connections = new ServerConnections(maker, {
      accept: (call) => {
        served++;
        call.reply(call.body!);
      },
      onConnection: (connection) => seen.push(connection),
    });
    const dial = (): Connection => {
      const [near, far] = socketPair({ schedule: (deliver) => system.platform.endOfTurn(deliver) });
      connections.add(far, { address: "dialler:1" });
      return maker.dialled(near, { peer: { address: "listener:1" } });
    };
    const call = (connection: Connection) =>
      new Promise<MuonError | undefined>((resolve) => {
        connection.unary(testHead(), new Uint8Array(1), { reply: () => resolve(undefined), fail: resolve });
      });

    const taken = [dial(), dial()];
    const refused = dial();
    const error = await call(refused);
    assert.deepEqual([error!.status, error!.notProcessed], ["unavailable", true]);
    assert.match(
      error!.detail,
      /it has 2 connections open, its limit \(maxConnections\)/,
    );
    assert.match((await call(refused))!.detail, /its limit \(maxConnections\)/, "so does the next call");
    assert.match((await refused.closed)!.detail, /its limit \(maxConnections\)/);
    assert.equal(await call(taken[0]!), undefined);
    assert.deepEqual([served, seen.length, connections.size], [1, 2, 2]);

    await taken[0]![Symbol.asyncDispose]();
    for (let i = 0; i < 100 && connections.size === 2; i++) await undefined;
    const next = dial();
    assert.equal(await call(next), undefined);
    assert.equal(connections.size, 2);
    await connections[Symbol.asyncDispose]();
  });
});
