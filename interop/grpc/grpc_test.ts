import { ownSystem } from "../../tests/support/own_adapter.ts";
import { testTransport } from "../../testing/conformance/transport.ts";
import { createGrpcTransport } from "./grpc.ts";

const system = ownSystem();

testTransport({
  name: `grpc on ${system.platform.runtime}`,
  create: ({ limits }) => createGrpcTransport({ system, limits }),
  async serve(transport, accept) {
    const host = await system.platform.serve({ http2: true });
    const protocol = transport.protocol!(accept);
    host.mount(protocol);
    return {
      node: { id: "echo-1", address: host.addresses[0]!, metadata: { muon: "grpc" } },
      drain: (signal) => host.goAway!().then(() => protocol.drain(signal)),
      [Symbol.asyncDispose]: () => host[Symbol.asyncDispose](),
    };
  },
});
