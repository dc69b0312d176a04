/**
 * The `memory` transport: muon.v1 over sockets within one process. Simulations with it run the real protocol.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { MessageSocket } from "../../base/http/host.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { ConnectionFactory, type MuonOptions, ServerConnections } from "../muon_v1/connections.ts";
import type { Listener, Transport } from "../transport.ts";
import { socketPair } from "./socket_pair.ts";
import { definePlugin, type Plugin } from "../../plugin/plugin.ts";
import { sharedBy } from "../../base/util/shared.ts";

const SCHEME = "memory://";
/** A time between PINGs that no test reaches, in ms. */
const NEVER = 2 ** 42;

type Answer = (socket: MessageSocket) => void;

/** The addresses of memory transports that can reach each other. */
export class MemoryNetwork {
  readonly #listeners = new Map<string, Answer>();
  #count = 0;

  /**
   * Listens on an address.
   *
   * @param address `memory://<id>`, or only the id. The default is an unused one.
   * @returns The full address. Dispose it to stop listening.
   * @throws {MuonError} `already_exists` if the address is in use.
   */
  listen(address: string | undefined, answer: Answer): { readonly address: string } & Disposable {
    const at = inFull(address ?? `${++this.#count}`);
    if (this.#listeners.has(at)) {
      throw new MuonError("already_exists", `somebody listens on ${at} of this memory network already`, {
        id: "muon.memory",
      });
    }
    this.#listeners.set(at, answer);
    return { address: at, [Symbol.dispose]: () => void this.#listeners.delete(at) };
  }

  /** Returns the listener at an address. */
  at(address: string): Answer | undefined {
    return this.#listeners.get(inFull(address));
  }
}

/** Options of {@link createMemoryTransport}. */
export interface MemoryOptions extends MuonOptions {
  /** Transports that share a network reach each other. @default {a network of its own} */
  readonly network?: MemoryNetwork;
  /** Delivers what was sent: calls `deliver` later, never immediately. @default {platform.endOfTurn} */
  readonly schedule?: (deliver: () => void) => void;
}

/**
 * Creates a transport within one process.
 *
 * @throws {RangeError} If a limit is out of range. The error names it.
 *
 * @example
 * ```ts
 * const network = new MemoryNetwork();
 * const transport = createMemoryTransport({ system, network });
 * const listener = await transport.listen!((call) => call.reply(call.body!));
 * const connection = await transport.dial({ id: "echo-1", address: listener.address, metadata: {} });
 * ```
 */
export function createMemoryTransport(options: MemoryOptions): Transport {
  checkOptionNames(options, {
    names: [
      "network",
      "schedule",
      "system",
      "limits",
      "connectionTimes",
      "wire",
      "node",
      "agent",
      "onConnection",
    ],
    of: "createMemoryTransport",
    takesMore: true,
  });
  const { system, network = new MemoryNetwork() } = options;
  const schedule = options.schedule ?? ((deliver: () => void) => system.platform.endOfTurn(deliver));
  // Only a `schedule` can lose messages, and PINGs would make virtual days slow.
  const needsPings = !system.clock.virtual || options.schedule !== undefined;
  const maker = new ConnectionFactory(
    needsPings ? options : { ...options, wire: { ping: NEVER, ...options.wire } },
  );
  return {
    name: "memory",
    speaks: (node) => node.address.startsWith(SCHEME),
    dial(node, { signal, accept, extra } = {}) {
      if (signal?.aborted) return Promise.reject(signal.reason);
      const answer = network.at(node.address);
      if (answer === undefined) {
        const error = new MuonError(
          "unavailable",
          `nobody listens on ${node.address} of this memory network`,
          {
            id: "muon.memory",
            notProcessed: true,
            where: { node: node.id, address: node.address },
          },
        );
        return Promise.reject(error);
      }
      const [near, far] = socketPair({ schedule });
      answer(far);
      // A virtual timer keeps no process alive, and a socket with `hold` is checked 20 times a second during a call.
      if (!system.clock.virtual) near.hold = holdBy(system.clock);
      near.hold?.(true);
      return Promise.resolve(
        maker.dialled(near, { peer: { address: node.address }, accept, extra }),
      );
    },
    // deno-lint-ignore require-await -- a refused address is a rejection
    async listen(accept, { address } = {}) {
      const connections = new ServerConnections(maker, {
        accept,
        onConnection: options.onConnection,
      });
      return listener(
        connections,
        network.listen(address, (socket) => connections.add(socket, { address: "memory" })),
      );
    },
  };
}

/** Keeps the process alive, as a real socket would. Otherwise it could exit while it waits for a response. */
function holdBy(clock: Clock): (alive: boolean) => boolean {
  let timer: Timer | undefined;
  const hold = (): void => void (timer = clock.after(2 ** 31 - 1, hold, { background: false }));
  return (alive) => {
    timer?.cancel();
    if (alive) hold();
    return true;
  };
}

function listener(
  connections: ServerConnections,
  place: { readonly address: string } & Disposable,
): Listener {
  return {
    address: place.address,
    drain: (signal) => connections.drain(signal),
    async [Symbol.asyncDispose]() {
      place[Symbol.dispose]();
      await connections[Symbol.asyncDispose]();
    },
  };
}

function inFull(address: string): string {
  return address.startsWith(SCHEME) ? address : SCHEME + address;
}

/** The plugin for `--transport memory`. All services of a process share one network. */
export default definePlugin({
  kind: "transport",
  name: "memory",
  takesAddress: false,
  create: ({ system, limits }) =>
    createMemoryTransport({
      system,
      limits,
      network: sharedBy(system.clock, "network", () => new MemoryNetwork()),
    }),
}) as Plugin<"transport", Record<never, never>>;
