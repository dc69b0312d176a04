/**
 * A {@link Caller} with grpc-js. It balances over the addresses in `SHOP_NODES`, and retries `get`.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import process from "node:process";
import grpc from "@grpc/grpc-js";
import { Caller } from "../caller.ts";
import { CA } from "../certificate.ts";
import { obey } from "../commands.ts";
import { SHOP, TUNING } from "./grpc_js.ts";

const SERVICE_CONFIG = {
  loadBalancingConfig: [{ round_robin: {} }],
  methodConfig: [{
    name: [{ service: "shop", method: "get" }],
    retryPolicy: {
      maxAttempts: 3,
      initialBackoff: "0.02s",
      maxBackoff: "1s",
      backoffMultiplier: 2,
      retryableStatusCodes: ["UNAVAILABLE"],
    },
  }],
};

const client = new grpc.Client(
  `ipv4:${process.env.SHOP_NODES}`,
  process.env.SHOP_TLS === "true"
    ? grpc.credentials.createSsl(Buffer.from(CA))
    : grpc.credentials.createInsecure(),
  {
    ...TUNING,
    "grpc.service_config": JSON.stringify(SERVICE_CONFIG),
    "grpc.ssl_target_name_override": "shop.test",
    "grpc.enable_http_proxy": 0,
  },
);

function call<Result>(name: keyof typeof SHOP, input: unknown, timeout: number): Promise<Result> {
  const { path, requestSerialize, responseDeserialize } = SHOP[name];
  return new Promise((resolve, reject) =>
    client.makeUnaryRequest(
      path,
      requestSerialize,
      responseDeserialize,
      input,
      { deadline: Date.now() + timeout },
      (error, result) => error === null ? resolve(result as Result) : reject(error),
    )
  );
}

obey(
  new Caller({
    discover: () => Promise.resolve(),
    get: (timeout) => call("get", {}, timeout),
    put: (timeout) => call("put", {}, timeout),
    download: (bytes, timeout) => call("download", bytes, timeout),
    items(input) {
      const { path, requestSerialize, responseDeserialize } = SHOP.items;
      return client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, input);
    },
  }),
);
