/** The manifests of the Kubernetes guide, on a real API server, with the tokens of their accounts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathOf, without } from "../../tools/programs.ts";
import { currentRuntime, runCommand } from "../../tools/runtimes.ts";
import { installed } from "../../tools/servers/install.ts";
import { spawnProgram } from "../support/processes.ts";

test(
  "both manifests of the guide work",
  { skip: without("kubernetes", "etcd", "nats", "namespaces") },
  async () => {
    // Nothing can be downloaded in the network namespace.
    installed("kubernetes");
    const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/kubernetes_guide.ts");
    const network = "ip link add eth0 type veth peer name eth1 && ip address add 192.0.2.1/24 dev eth0 && " +
      'for link in lo eth0 eth1; do ip link set $link up; done && exec "$@"';
    await using run = spawnProgram(pathOf("namespaces"), {
      args: ["-n", "sh", "-c", network, "sh", file, ...args],
      env,
    });
    assert.equal(await run.exited, 0, run.stderr);
    assert.equal(run.stdout, "register.yaml works\nservices.yaml works\n");
  },
);
