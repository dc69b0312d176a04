import { testBroker } from "../../../testing/conformance/broker.ts";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { rabbitHarness } from "../../../tests/support/rabbitmq_brokers.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import transport from "../../transport/rabbitmq/rabbitmq.ts";

const { skip, url } = await serverOrSkip("rabbitmq");

testBroker({ name: "rabbitmq", skip, bounded: false, create: (settings) => rabbitHarness(url, settings) });
testTransport({ name: "rabbitmq", skip, create: () => transport({ address: url }) });
