/**
 * The service of `muon_server.ts` with grpc-js. If `SHOP_TLS` is `true`, it listens with TLS.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { once } from "node:events";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import grpc from "@grpc/grpc-js";
import type { Items } from "../caller.ts";
import { CERT, KEY } from "../certificate.ts";
import { SHOP, TUNING } from "./grpc_js.ts";

const [host, delay] = [Number(process.env.SHOP_HOST), Number(process.env.SHOP_DELAY)];

async function get(_: unknown, respond: grpc.sendUnaryData<number>): Promise<void> {
  if (delay > 0) await sleep(delay);
  respond(null, host);
}

function download(call: grpc.ServerUnaryCall<number, Buffer>, respond: grpc.sendUnaryData<Buffer>): void {
  respond(null, Buffer.alloc(call.request));
}

async function items(call: grpc.ServerWritableStream<Items, Buffer>): Promise<void> {
  const { count, bytes, pause } = call.request;
  call.on("cancelled", () => console.log(`the stream ended at ${Date.now()}.`));
  for (let sent = 0; sent < count && !call.cancelled; sent++) {
    if (!call.write(Buffer.alloc(bytes))) await once(call, "drain");
    if (pause !== undefined) await sleep(pause);
  }
  call.end();
}

const server = new grpc.Server(TUNING);
server.addService(SHOP, { get, put: get, download, items });
const credentials = process.env.SHOP_TLS === "true"
  ? grpc.ServerCredentials.createSsl(null, [{ cert_chain: Buffer.from(CERT), private_key: Buffer.from(KEY) }])
  : grpc.ServerCredentials.createInsecure();
server.bindAsync("0.0.0.0:8080", credentials, (error) => {
  if (error !== null) throw error;
  console.log(`up at ${Date.now()}.`);
});
process.on("SIGTERM", () => server.tryShutdown(() => process.exit()));
