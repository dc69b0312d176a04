/**
 * The echo service that the conformance tests of transports call.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";
import { bytes, MAX_MESSAGE, nextTick, readUint16 } from "./harness.ts";

let floodMessageCount = 0;
let echoCallCount = 0;

/** Handles a call to the echo service that the tests use. */
export function echoHandler(call: IncomingCall): void {
  void serveCall(call).catch((error) => call.fail(MuonError.from(error)));
}

async function serveCall(call: IncomingCall): Promise<void> {
  switch (call.head.endpoint) {
    case "Echo.Echo":
      echoCallCount++;
      return call.reply(call.body!);
    case "Echo.Ran":
      return call.reply(bytes(echoCallCount & 255, echoCallCount >> 8));
    case "Echo.TrailTooMuch":
      return call.reply(call.body!, Metadata.from({ "x-much": "x".repeat(20_000) }));
    case "Echo.Later":
      await nextTick();
      return call.reply(call.body!);
    case "Echo.Trail":
      return call.reply(call.body!, call.head.metadata);
    case "Echo.Count":
    case "Echo.CountFail":
      for (let i = 0; i < call.body![0]!; i++) await call.send(bytes(i));
      if (call.head.endpoint === "Echo.Count") {
        return call.end(Metadata.from({ "x-count": `${call.body![0]}` }));
      }
      return call.fail(new MuonError("data_loss", "half of it"));
    case "Echo.Sum": {
      let sum = 0;
      for await (const item of call.messages) sum += item[0]!;
      return call.reply(bytes(sum));
    }
    case "Echo.Each":
      for await (const item of call.messages) await call.send(item);
      return call.end();
    case "Echo.Flood":
      floodMessageCount = 0;
      for (let i = readUint16(call.body!); i > 0; i--) {
        const backpressurePromise = call.send(new Uint8Array(20_000));
        floodMessageCount++;
        await backpressurePromise;
      }
      return call.end();
    case "Echo.Flooded":
      return call.reply(bytes(floodMessageCount & 255, floodMessageCount >> 8));
    case "Echo.TooLarge":
      return call.reply(new Uint8Array(MAX_MESSAGE + 1));
    case "Echo.Fail":
      throw new MuonError("failed_precondition", "not today: ünder", {
        id: "echo",
        code: 4001,
        details: [{ type: "why", value: { day: [1, null, "x"] } }],
      });
    default:
      return call.fail(
        new MuonError("unimplemented", "no such endpoint", { id: "echo", notProcessed: true }),
      );
  }
}
