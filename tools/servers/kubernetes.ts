/**
 * The API server of Kubernetes, with an etcd of its own. There is no kubelet: tests write the status of pods
 * themselves. They can start controllers.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../tests/fixtures/tls.ts";
import type { ServerKind, Setup } from "./kind.ts";

/** Starts etcd so that it ends with the API server, which takes the place of the shell. */
const WITH_ETCD =
  `setpriv --pdeathsig KILL etcd --data-dir etcd --listen-client-urls "$1" --advertise-client-urls "$1" \
  --listen-peer-urls "$2" --initial-advertise-peer-urls "$2" --initial-cluster "default=$2" \
  --heartbeat-interval 10 --election-timeout 50 &
shift 2
exec "$@"`;

/**
 * Sends a request as the administrator, and returns the JSON of its response. The body of a `PATCH` is a merge patch.
 *
 * @param line Method and path: `GET /api/v1/namespaces`.
 * @throws {Error} If it fails.
 */
// deno-lint-ignore no-explicit-any
export function askKubernetes({ folder, ports: [port] }: Setup, line: string, body?: unknown): Promise<any> {
  const [method, path] = line.split(" ");
  const headers = {
    authorization: `Bearer ${readFileSync(join(folder, "token"), "utf8")}`,
    "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
  };
  return new Promise((resolve, reject) => {
    request({ host: "127.0.0.1", port, method, path, headers, ca: CA_CERT }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (part) => text += part).on("error", reject).on("end", () => {
        if (response.statusCode! < 300) resolve(text.startsWith("{") ? JSON.parse(text) : text);
        else reject(new Error(`${line}: ${response.statusCode} ${text}`));
      });
    }).on("error", reject).end(body === undefined ? undefined : JSON.stringify(body));
  });
}

/** The package of conda-forge with `kubectl`. */
export const KUBECTL = "kubernetes-client=1.34.3";

/** Starts the controller that writes the EndpointSlices of Services. */
export function startSliceController(setup: Setup): AsyncDisposable {
  return startControllers(setup, ["endpointslice"]);
}

/** Starts controllers, which come with the API server's package. Writes the file `kubeconfig` into the server's folder. */
export function startControllers(
  { program, folder, ports: [port] }: Setup,
  names: readonly string[],
): AsyncDisposable {
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": "ca.crt" };
  const config = {
    "current-context": "test",
    contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
    clusters: [{ name: "test", cluster }],
    users: [{ name: "test", user: { tokenFile: "token" } }],
  };
  writeFileSync(join(folder, "kubeconfig"), JSON.stringify(config));
  const child = spawn("setpriv", [
    ...["--pdeathsig", "KILL", join(program, "..", "kube-controller-manager"), "--kubeconfig=kubeconfig"],
    ...[`--controllers=${names.join()}`, "--leader-elect=false", "--secure-port=0"],
  ], { cwd: folder, stdio: "ignore" });
  const ended = once(child, "exit");
  return {
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await ended;
    },
  };
}

/** The server `kubernetes`. It also needs `etcd`. */
export const KUBERNETES: ServerKind = {
  program: "kube-apiserver",
  source: { conda: "kubernetes-server=1.34.3" },
  ports: 3,
  url: (port, folder = ".") =>
    `kubernetes://127.0.0.1:${port}/default?token_file=${folder}/token&ca_file=${folder}/ca.crt`,
  attempt: (port) => `curl -k https://127.0.0.1:${port}/version`,
  prepare({ folder }) {
    const token = randomUUID();
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const files = {
      token,
      "tokens.csv": `${token},admin,1,system:masters\n`,
      "ca.crt": CA_CERT,
      "server.crt": SERVER_CERT,
      "server.key": SERVER_KEY,
      "accounts.key": privateKey.export({ type: "sec1", format: "pem" }),
    };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content);
  },
  command: ({ program, ports: [port, etcd, peers] }) => [
    ...["sh", "-c", WITH_ETCD, "sh", `http://127.0.0.1:${etcd}`, `http://127.0.0.1:${peers}`],
    ...[program, `--etcd-servers=http://127.0.0.1:${etcd}`, `--secure-port=${port}`],
    ...["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"],
    ...["--tls-cert-file=server.crt", "--tls-private-key-file=server.key"],
    ...["--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"],
    ...["--service-account-issuer=https://kubernetes.test", "--token-auth-file=tokens.csv"],
    ...["--authorization-mode=RBAC", "--service-cluster-ip-range=10.0.0.0/24"],
    // It would wait for the controller that creates each namespace's account.
    "--disable-admission-plugins=ServiceAccount",
  ],
  ready: (setup) =>
    askKubernetes(setup, "GET /readyz").then(() => askKubernetes(setup, "GET /api/v1/namespaces/default"))
      .then(() => true, () => false),
  // It would wait for open watches.
  stop: "SIGKILL",
};
