// test: programs
import { testTransport } from "../../../testing/conformance/transport.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import nats from "./nats.ts";

const { skip, address } = await serverOrSkip("nats");

testTransport({ name: "nats", skip, create: () => nats({ address }) });
