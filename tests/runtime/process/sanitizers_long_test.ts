/** As sanitizers_test.ts, for the registries and transports that need a server or a network. */
// test: once
import { test } from "node:test";
import { freePorts } from "../../../tools/servers/server.ts";
import { without } from "../../../tools/programs.ts";
import { askKubernetes } from "../../../tools/servers/kubernetes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { Namespace } from "../../support/namespace.ts";
import { passesSanitizers } from "../../support/sanitizers.ts";

const OPTIONS = {
  consul: ({ address }) => ({ registry: `consul:${address}` }),
  etcd: ({ address }) => ({ registry: `etcd:${address}` }),
  zookeeper: ({ address }) => ({ registry: `zookeeper:${address}` }),
  nats: ({ url }) => ({ registry: url, transport: url }),
  rabbitmq: ({ url }) => ({ transport: "rabbitmq", transportAddress: url }),
  async dns({ address }) {
    const [port] = await freePorts(1);
    return { registry: `dns:{service}.test:${port}?server=${address}`, address: `127.0.0.1:${port}` };
  },
  async kubernetes({ address, setup }) {
    const pods = "/api/v1/namespaces/shop/pods";
    await askKubernetes(setup, "POST /api/v1/namespaces", { metadata: { name: "shop" } });
    await askKubernetes(setup, `POST ${pods}`, {
      metadata: { name: "a" },
      spec: { nodeName: "host", containers: [{ name: "a", image: "a" }] },
    });
    await askKubernetes(setup, `PATCH ${pods}/a/status`, {
      status: { phase: "Running", conditions: [{ type: "Ready", status: "True" }] },
    });
    return {
      registry:
        `kubernetes:${address}/shop?token_file=${setup.folder}/token&ca_file=${setup.folder}/ca.crt&pod=a`,
    };
  },
};

for (const [name, optionsOf] of Object.entries(OPTIONS)) {
  test(name, { skip: without(name), timeout: 300_000 }, async () => {
    await using server = await startServer(name);
    await passesSanitizers({ [name]: { transport: "ws", ...await optionsOf(server) } });
  });
}

test("mdns", { skip: without("namespaces"), timeout: 120_000 }, async () => {
  await using machine = await Namespace.open();
  await passesSanitizers(
    { mdns: { registry: "mdns", transport: "ws" } },
    (file, options) => machine.spawn(file, options),
  );
});
