/** connect-node with the gRPC protocol, without TLS. */
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { createClient } from "@connectrpc/connect";
import { connectNodeAdapter, createGrpcTransport } from "@connectrpc/connect-node";
import { serve, settings } from "../load.ts";
import { greetings, role } from "../peers/peer.ts";
import { Greeter } from "./bench_pb.ts";

if (role === "server") {
  const server = createServer(connectNodeAdapter({
    routes: (router) => router.service(Greeter, { hello: ({ name }) => ({ greeting: `Hello ${name}` }) }),
  }));
  server.listen(0, "127.0.0.1", () => serve(`127.0.0.1:${(server.address() as AddressInfo).port}`));
} else {
  await greetings(
    createClient(Greeter, createGrpcTransport({ baseUrl: `http://${settings().address}` })).hello,
  );
}
