/**
 * Plays the scheduler, the kubelet and kube-proxy for a real API server. Pods are processes with an address of their own
 * in {@link POD_NETWORK}, so it needs a network namespace that has these addresses.
 *
 * @module
 */

// deno-lint-ignore-file no-explicit-any
import assert from "node:assert/strict";
import { chownSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Setup } from "../../tools/servers/kind.ts";
import { askKubernetes } from "../../tools/servers/kubernetes.ts";
import { CA_CERT } from "../fixtures/tls.ts";
import type { Image } from "./dockerfiles.ts";
import type { Spawned } from "./processes.ts";

/** The first three parts of the pods' addresses. EndpointSlices refuse loopback addresses. */
export const POD_NETWORK = "192.0.2";

const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
/** Puts the files of an account where a pod has them, for one process alone. */
const WITH_ACCOUNT =
  `mount -t tmpfs none /var/run && mkdir -p ${ACCOUNT} && cp "$0"/* ${ACCOUNT} && exec "$@"`;

let addresses = 0;

/** Options of {@link Kubelet}. */
export interface KubeletOptions {
  readonly setup: Setup;
  readonly namespace: string;
  /** The image of all pods except PostgreSQL's. */
  readonly image: Image;
  /** Does the work of the image `postgres`, with the variables of its container. */
  readonly startPostgres: (env: Record<string, string>) => Promise<void>;
  /** Does the work of DNS for the value of a variable. */
  readonly resolve: (value: string) => string;
}

/** Runs the pods of one namespace. */
export class Kubelet implements AsyncDisposable {
  /** Each container that was started. */
  readonly containers: Spawned[] = [];
  /** The exit codes of the containers that got SIGTERM. */
  readonly exitCodes: unknown[] = [];
  readonly #options: KubeletOptions;
  readonly #pods = new Map<string, any>();
  readonly #starters = new Map<string, (command?: string[]) => Spawned>();
  readonly #tasks: Promise<void>[] = [];
  #isClosed = false;

  constructor(options: KubeletOptions) {
    this.#options = options;
    this.#repeat(400, async () => {
      for (const pod of (await this.#ask("GET pods")).items) {
        const isNew = !this.#pods.has(pod.metadata.uid);
        this.#pods.set(pod.metadata.uid, pod);
        if (isNew) this.#tasks.push(this.#run(pod));
      }
    });
  }

  /** Runs a command in the newest pod with a label `app`, and returns its output. */
  async exec(app: string, command: string[]): Promise<string> {
    await using program = this.#starters.get(app)!(command);
    assert.equal(await program.exited, 0, program.stdout + program.stderr);
    return program.stdout;
  }

  /** Opens a port for a Service, and returns its URL. Like kube-proxy, it learns of a change up to a second late. */
  async proxy(service: string): Promise<string> {
    let targets: { host: string; port: number }[] = [];
    let turn = 0;
    const slices = `/apis/discovery.k8s.io/v1/namespaces/${this.#options.namespace}/endpointslices`;
    const read = async () => {
      const { items } = await this.#ask(`GET ${slices}?labelSelector=kubernetes.io/service-name=${service}`);
      return items.flatMap(({ endpoints, ports }: any) =>
        (endpoints ?? []).filter(({ conditions }: any) => conditions.ready)
          .map(({ addresses: [host] }: any) => ({ host, port: ports[0].port }))
      );
    };
    targets = await read();
    this.#repeat(0, async () => void (targets = await sleep(1_000, await read())));
    const server = createServer((client) => {
      if (targets.length === 0) return void client.destroy();
      const pod = connect(targets[turn++ % targets.length]!);
      client.on("error", () => pod.destroy()).pipe(pod).on("error", () => client.destroy()).pipe(client);
    }).listen(0, "127.0.0.1").unref();
    await once(server, "listening");
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  async #run({ metadata: { name, uid, labels }, spec }: any): Promise<void> {
    const [container] = spec.containers;
    const isDeleted = () => this.#isClosed || this.#pods.get(uid).metadata.deletionTimestamp !== undefined;
    const ip = `${POD_NETWORK}.${++addresses}`;
    const report = (isReady: boolean) =>
      this.#ask(`PATCH pods/${name}/status`, {
        status: {
          phase: "Running",
          podIP: ip,
          podIPs: [{ ip }],
          conditions: [{ type: "Ready", status: isReady ? "True" : "False" }],
        },
      });
    await this.#ask(`POST pods/${name}/binding`, { metadata: { name }, target: { name: "host" } });
    assert.equal(spec.enableServiceLinks, false, "this kubelet injects no variables for Services");
    const env: Record<string, string> = {};
    for (const { name, value, valueFrom } of container.env) {
      const given = value ?? (await this.#secret(valueFrom.secretKeyRef.name))[valueFrom.secretKeyRef.key];
      env[name] = this.#options.resolve(given).replace("0.0.0.0", ip);
    }
    if (container.image.startsWith("postgres:")) {
      return await this.#options.startPostgres(env).then(() => report(true));
    }

    const start = await this.#prepare(name, spec, env);
    this.#starters.set(labels.app, start);
    const passes = ({ httpGet: { port, path } }: any) =>
      fetch(`http://${ip}:${port}${path}`, { headers: { connection: "close" } })
        .then((response) => response.text().then(() => response.ok), () => false);
    let running: Spawned | undefined;
    let [hasStarted, wasReady] = [false, false];
    for (; !isDeleted(); await sleep(1_000)) {
      if (running === undefined) {
        this.containers.push(running = start());
        hasStarted = false;
        void running.exited.then(() => sleep(2_000)).then(() => running = undefined);
      }
      hasStarted ||= await passes(container.startupProbe) && await passes(container.livenessProbe);
      const isReady = hasStarted && await passes(container.readinessProbe);
      if (isReady !== wasReady) await report(wasReady = isReady);
    }
    if (this.#isClosed) return;
    await sleep(1_000 * (container.lifecycle?.preStop.sleep.seconds ?? 0));
    this.exitCodes.push(await running?.stop("SIGTERM"));
    await this.#ask(`DELETE pods/${name}?gracePeriodSeconds=0`);
  }

  /** Writes the volumes of a pod, and returns the function that starts its container. */
  async #prepare(
    pod: string,
    spec: any,
    env: Record<string, string>,
  ): Promise<(command?: string[]) => Spawned> {
    const { image, namespace, setup: { ports: [port] } } = this.#options;
    const [{ args, volumeMounts }] = spec.containers;
    const { runAsUser, fsGroup } = spec.securityContext;
    const root = join(image.root, "pods", pod);
    const account = join(root, "account");
    mkdirSync(account, { recursive: true });
    const { status: { token } } = await this.#ask(
      `POST serviceaccounts/${spec.serviceAccountName}/token`,
      {},
    );
    for (const [name, text] of Object.entries({ token, namespace, "ca.crt": CA_CERT })) {
      writeFileSync(join(account, name), text);
    }
    for (const { name, mountPath } of volumeMounts) {
      const { secret } = spec.volumes.find((volume: any) => volume.name === name);
      const folder = join(root, mountPath);
      mkdirSync(join(folder, secret ? "..data" : ""), { recursive: true });
      if (secret === undefined) chownSync(folder, runAsUser, fsGroup);
      for (const [key, text] of Object.entries(secret ? await this.#secret(secret.secretName) : {})) {
        writeFileSync(join(folder, "..data", key), text, { mode: secret.defaultMode });
        chownSync(join(folder, "..data", key), 0, fsGroup);
        symlinkSync(join("..data", key), join(folder, key));
      }
    }
    const injected = { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: String(port) };
    // All else belongs to root, as on a root file system that is read-only.
    const folders = { XDG_STATE_HOME: join(root, "state"), TMPDIR: join(root, "tmp") };
    const within = ["unshare", "-m", "sh", "-c", WITH_ACCOUNT, account];
    return (command) =>
      image.run({ args, ...command && { command }, env: { ...injected, ...folders, ...env }, within });
  }

  /** Waits until a Secret exists, and returns its values. */
  async #secret(name: string): Promise<Record<string, string>> {
    for (;; await sleep(200)) {
      const { data } = await this.#ask(`GET secrets/${name}`).catch(() => ({}));
      if (data) return Object.fromEntries(Object.keys(data).map((key) => [key, atob(data[key])]));
      assert.ok(!this.#isClosed, `the Secret ${name} is missing`);
    }
  }

  #ask(line: string, body?: unknown): Promise<any> {
    const { setup, namespace } = this.#options;
    return askKubernetes(setup, line.replace(/ (?!\/)/, ` /api/v1/namespaces/${namespace}/`), body);
  }

  #repeat(pause: number, work: () => Promise<void>): void {
    const loop = async () => {
      for (; !this.#isClosed; await sleep(pause)) await work();
    };
    this.#tasks.push(loop());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#tasks);
    for (const container of this.containers) await container[Symbol.asyncDispose]();
  }
}
