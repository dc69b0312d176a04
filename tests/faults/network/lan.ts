/**
 * Hosts in network namespaces, joined by a switch that can delay and cut. Nothing of it is connected to the machine's own
 * network.
 *
 * @module
 */

import { accessSync, constants } from "node:fs";
import { without } from "../../../tools/programs.ts";
import { Namespace } from "../../support/namespace.ts";
import { NEEDS_LINUX } from "../../support/systems.ts";
import { type Remote, remote } from "./commands.ts";
import { type Link, macOf, type Switch } from "./switch.ts";

/** A machine in a {@link Lan}. */
export interface Host {
  readonly number: number;
  /** `10.77.0.<number>`. */
  readonly address: string;
  readonly namespace: Namespace;
}

/** For the `skip` of a test: why this machine cannot have a {@link Lan}, or `false`. */
export function withoutLan(): string | false {
  return NEEDS_LINUX || without("namespaces") || withoutTap();
}

function withoutTap(): string | false {
  try {
    accessSync("/dev/net/tun", constants.R_OK | constants.W_OK);
    return false;
  } catch {
    return "needs the right to open /dev/net/tun";
  }
}

/** The network of one row. */
export class Lan implements AsyncDisposable {
  readonly #middle: Namespace;
  readonly #switch: Remote<Switch>;
  readonly #owned = new AsyncDisposableStack();
  readonly #numbers = new Set<number>();

  private constructor(middle: Namespace) {
    this.#middle = this.#owned.use(middle);
    this.#switch = remote(this.#owned.use(middle.spawnOn("deno", "tests/faults/network/programs/switch.ts")));
  }

  /** Creates one without hosts. */
  static async open(): Promise<Lan> {
    return new Lan(await Namespace.open());
  }

  /** Adds a host. An earlier host with that number loses its interface, as if its power had been cut. */
  async add(number: number, link: Link = {}): Promise<Host> {
    const namespace = this.#owned.use(await Namespace.open());
    const address = `10.77.0.${number}`;
    await this.#switch.plug(number, link);
    await this.#middle.shell(
      `ip link set port${number} address ${macOf(number)} txqueuelen 10000 netns ${namespace.pid} name eth0`,
    );
    await namespace.shell(`ip address add ${address}/24 dev eth0 && ip link set eth0 up`);
    this.#numbers.add(number);
    return { number, address, namespace };
  }

  /** Silently drops all that `sources` send to `targets`. */
  async cut(sources: readonly Host[], targets: readonly Host[]): Promise<void> {
    await this.#switch.cut(sources.map(({ number }) => number), targets.map(({ number }) => number));
  }

  /** Silently drops all that a host sends, and all that is sent to it. */
  async isolate({ number }: Host): Promise<void> {
    const all = [...this.#numbers];
    await Promise.all([this.#switch.cut([number], all), this.#switch.cut(all, [number])]);
  }

  /** Ends all cuts. */
  async repair(): Promise<void> {
    await this.#switch.repair();
  }

  /** As {@link Switch.forgetConnections}. */
  async forgetConnections(): Promise<void> {
    await this.#switch.forgetConnections();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#owned.disposeAsync();
  }
}
