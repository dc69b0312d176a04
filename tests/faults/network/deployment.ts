/**
 * The programs of a row on the hosts of its network: the nodes of the service `shop`, their registry, and one caller.
 *
 * @module
 */

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathOf } from "../../../tools/programs.ts";
import type { Runtime } from "../../../tools/runtimes.ts";
import { KEY as GOSSIP_KEY } from "../../support/gossip.ts";
import type { Spawned } from "../../support/processes.ts";
import type { Caller } from "./caller.ts";
import { CA, CERT, KEY } from "./certificate.ts";
import { type Remote, remote } from "./commands.ts";
import { type Host, Lan } from "./lan.ts";
import type { Link } from "./switch.ts";

/** The libraries that can run a row. */
export const LIBRARIES = ["muon", "grpc-js"] as const;

/** How a row is run. */
export interface Variant {
  readonly library: typeof LIBRARIES[number];
  readonly tls: boolean;
  /** The runtimes of the nodes, in their order. A shorter list begins again. */
  readonly servers: readonly Runtime[];
  readonly caller: Runtime;
}

/** What a row needs before its fault. */
export interface Layout {
  /** The number of nodes, at most 3. */
  readonly nodes: number;
  /** The link of each node. That of the caller is perfect. */
  readonly link: Link;
  /** muon's registry. grpc-js always gets a fixed list of addresses. @default {"gossip"} */
  readonly registry?: "gossip" | "dns" | "etcd";
  /** How long `get` and `put` take, in ms. @default {0} */
  readonly delay?: number;
  /** Whether the caller has no connection yet. @default {false} */
  readonly cold?: boolean;
  /** muon's variables, for the nodes and the caller. @default Its defaults. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** A process of the service. */
export interface Node {
  readonly host: Host;
  readonly process: Spawned;
  /** When it was ready, as `Date.now()`. */
  readonly upAt: number;
}

const PORT = 8080;
const HOST_NUMBER = { registry: 8, caller: 9 };

/** A running system. */
export class Deployment implements AsyncDisposable {
  lan!: Lan;
  /** The nodes that it began with. */
  readonly nodes: Node[] = [];
  registryHost!: Host;
  callerHost!: Host;
  callerProcess!: Spawned;
  caller!: Remote<Caller>;
  readonly #layout: Layout;
  readonly #variant: Variant;
  readonly #folder = mkdtempSync(join(tmpdir(), "muon-network-"));
  readonly #owned = new AsyncDisposableStack();
  readonly #programs: { readonly name: string; readonly process: Spawned }[] = [];
  /** The variables that name the registry. */
  #registry: Record<string, string> = {};

  constructor(layout: Layout, variant: Variant) {
    this.#layout = layout;
    this.#variant = variant;
    this.#owned.defer(() => rmSync(this.#folder, { recursive: true, force: true }));
  }

  /** What its programs have logged. */
  get log(): string {
    return this.#programs.map(({ name, process }) => `--- ${name} ---\n${process.stderr}`).join("");
  }

  /** Starts all programs, one after the other. */
  async start(): Promise<void> {
    const { nodes, link, cold } = this.#layout;
    for (const [name, text] of Object.entries({ CA, CERT, KEY })) {
      writeFileSync(join(this.#folder, name), text);
    }
    this.lan = this.#owned.use(await Lan.open());
    const hosts: Host[] = [];
    for (let number = 1; number <= nodes; number++) hosts.push(await this.lan.add(number, link));
    this.registryHost = await this.lan.add(HOST_NUMBER.registry);
    this.callerHost = await this.lan.add(HOST_NUMBER.caller);
    if (this.#variant.library === "muon") this.#registry = await this.#startRegistry(hosts);
    for (const host of hosts) this.nodes.push(await this.serve(host));
    this.callerProcess = this.#spawn("caller", this.callerHost, {
      SHOP_NODES: hosts.map(({ address }) => `${address}:${PORT}`).join(),
    });
    this.caller = remote(this.callerProcess);
    await (cold ? this.caller.discover(nodes) : this.caller.connect(nodes));
  }

  /** Starts a node on a host. */
  async serve(host: Host): Promise<Node> {
    const process = this.#spawn("server", host, {
      SHOP_HOST: String(host.number),
      SHOP_DELAY: String(this.#layout.delay ?? 0),
      MUON_SERVER_ADDRESS: `0.0.0.0:${PORT}`,
      ...this.#variant.tls
        ? { MUON_TLS_CERT_FILE: join(this.#folder, "CERT"), MUON_TLS_KEY_FILE: join(this.#folder, "KEY") }
        : { MUON_INSECURE: "true" },
    });
    const [, upAt] = await process.ready(/up at (\d+)\./);
    return { host, process, upAt: Number(upAt) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#owned.disposeAsync();
  }

  #spawn(role: "server" | "caller", host: Host, variables: Readonly<Record<string, string>>): Spawned {
    const { library, tls, servers, caller } = this.#variant;
    const runtime = role === "caller" ? caller : servers[(host.number - 1) % servers.length]!;
    const home = mkdtempSync(join(this.#folder, "home-"));
    const process = host.namespace.spawnOn(
      runtime,
      `tests/faults/network/programs/${library.replace("-", "_")}_${role}.ts`,
      {
        env: {
          XDG_STATE_HOME: home,
          XDG_RUNTIME_DIR: home,
          // The hosts reach nothing else, so a proxy of the machine must not be tried.
          NO_PROXY: "*",
          no_proxy: "*",
          DENO_NO_UPDATE_CHECK: "1",
          DO_NOT_TRACK: "1",
          SHOP_TLS: String(tls),
          ...tls ? { MUON_TLS_CA_FILE: join(this.#folder, "CA") } : {},
          ...this.#registry,
          ...this.#layout.settings,
          ...variables,
        },
      },
    );
    this.#programs.push({ name: `${role} on ${host.address}, ${runtime}`, process });
    return this.#owned.use(process);
  }

  /** Starts the registry's server, if it has one. Returns the variables that name it. */
  async #startRegistry(hosts: readonly Host[]): Promise<Record<string, string>> {
    const { address, namespace } = this.registryHost;
    const addresses = hosts.map(({ address }) => address);
    switch (this.#layout.registry ?? "gossip") {
      case "gossip":
        return { MUON_REGISTRY: `gossip://${addresses.slice(0, 2).join()}`, MUON_GOSSIP_KEY: GOSSIP_KEY };
      case "dns": {
        const args = [
          ...[
            "--keep-in-foreground",
            "--log-facility=-",
            "--pid-file=",
            "--user=root",
            "--conf-file=/dev/null",
          ],
          ...["--no-resolv", "--no-hosts", "--local=/test/", "--local-ttl=5"],
          ...addresses.map((address) => `--host-record=shop.test,${address}`),
        ];
        await this.#owned.use(namespace.spawn(pathOf("dns"), { args })).ready(/started/);
        return {
          MUON_REGISTRY: `dns:{service}.test:${PORT}?server=${address}:53&secure=${this.#variant.tls}`,
        };
      }
      case "etcd": {
        const url = `http://${address}:2379`;
        const args = [
          ...["--data-dir", join(this.#folder, "etcd"), "--listen-peer-urls", "http://127.0.0.1:2380"],
          ...["--listen-client-urls", url, "--advertise-client-urls", url],
        ];
        await this.#owned.use(namespace.spawn(pathOf("etcd"), { args })).ready(
          /ready to serve client requests/,
        );
        return { MUON_REGISTRY: `etcd://${address}:2379` };
      }
    }
  }
}
