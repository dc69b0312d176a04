/**
 * Network namespaces: machines of a test's own, so that what it says to all is heard by nobody else.
 *
 * @module
 */

import { runCommand, type Runtime } from "../../tools/runtimes.ts";
import { type Spawned, type SpawnOptions, spawnProgram } from "./processes.ts";

const UP = "ip link set lo up && ip route add 224.0.0.0/4 dev lo";

/** A machine with nothing but loopback, on which multicast works. Its namespace ends with it, or with the test. */
export class Namespace implements AsyncDisposable {
  readonly #holder: Spawned;

  /** @param holder A process that keeps the namespace; see {@link Namespace.open}. */
  constructor(holder: Spawned) {
    this.#holder = holder;
  }

  /** Makes one. */
  static async open(): Promise<Namespace> {
    // It ends when its standard input does: with the test, however that ends.
    const holder = spawnProgram("unshare", { args: ["-n", "sh", "-c", `${UP} && echo ready && exec cat`] });
    await holder.ready(/ready/);
    return new Namespace(holder);
  }

  /** Id of the process that keeps it. */
  get pid(): number {
    return this.#holder.pid;
  }

  /** Starts a program on it. */
  spawn(file: string, options: SpawnOptions = {}): Spawned {
    return spawnProgram("nsenter", {
      ...options,
      args: ["-t", String(this.#holder.pid), "-n", file, ...options.args ?? []],
    });
  }

  /** Starts a program of the project on it. */
  spawnOn(runtime: Runtime, script: string, options: SpawnOptions = {}): Spawned {
    const { file, args, env } = runCommand(runtime, script, options.args);
    return this.spawn(file, { ...options, args, env: { ...env, ...options.env } });
  }

  /** Has a shell do something on it. */
  async shell(script: string): Promise<void> {
    await using shell = this.spawn("sh", { args: ["-c", script] });
    const code = await shell.exited;
    if (code !== 0) throw new Error(`${script}: exit code ${code}\n${shell.stderr}`);
  }

  /** Joins it to another by a cable, as 10.77.0.1 and 10.77.0.2; multicast goes through it from now on. */
  async plug(other: Namespace): Promise<void> {
    await this.shell(`ip link add cable type veth peer name cable netns ${other.#holder.pid}`);
    for (const [index, end] of [this, other].entries()) {
      await end.shell(
        `ip addr add 10.77.0.${index + 1}/24 dev cable && ip link set cable up && ` +
          `ip route replace 224.0.0.0/4 dev cable`,
      );
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#holder[Symbol.asyncDispose]();
  }
}

/** A network that joins namespaces, as one of Docker joins containers. */
export class Network implements AsyncDisposable {
  readonly #bridge: Namespace;
  readonly #joined: Namespace[] = [];

  private constructor(bridge: Namespace) {
    this.#bridge = bridge;
  }

  /** Creates one without members. */
  static async open(): Promise<Network> {
    const bridge = await Namespace.open();
    await bridge.shell("ip link add bridge type bridge && ip link set bridge up");
    return new Network(bridge);
  }

  /** Creates a namespace with loopback and an address in the network. Returns both. */
  async join(): Promise<{ readonly namespace: Namespace; readonly address: string }> {
    const namespace = await Namespace.open();
    const number = this.#joined.push(namespace);
    const address = `10.88.0.${number}`;
    const port = `port${number}`;
    await this.#bridge.shell(
      `ip link add ${port} type veth peer name eth0 netns ${namespace.pid} && ip link set ${port} master bridge up`,
    );
    await namespace.shell(`ip addr add ${address}/24 dev eth0 && ip link set eth0 up`);
    return { namespace, address };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const namespace of [...this.#joined, this.#bridge]) await namespace[Symbol.asyncDispose]();
  }
}
