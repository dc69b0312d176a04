/**
 * Processes of the service `billing` on a real PostgreSQL, under a load of calls and events.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Mesh, type MeshOptions, SILENT } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { type Spawned, spawnOn } from "../../support/processes.ts";

/** The program of the nodes. */
export const BILLING = "tests/fixtures/deployed_billing.ts";

/** The URLs of the engines. */
export interface Engines {
  /** @default {the default registry, in a folder of its own} */
  readonly registry?: string;
  /** @default {SQLite} */
  readonly broker?: string;
}

/** Returns the URL of a database that the same server does not have. */
export function misspelt(database: string): string {
  return Object.assign(new URL(database), { pathname: "/shpo" }).href;
}

/** Waits until a node prints each of these texts again. */
export async function untilWorking(node: Spawned, kinds = ["done call", "done event"]): Promise<void> {
  const from = node.stdout.length;
  await until(() => kinds.every((kind) => node.stdout.includes(kind, from)), {
    state: () => `${kinds}: ${node.stderr}`,
  });
}

/** Starts processes and the load. Disposing it ends both. */
export class Deployment implements AsyncDisposable {
  /** The calls and publications that have failed, each with the time at which it was sent. */
  readonly failures: { readonly sent: number; readonly error: string }[] = [];
  readonly #stack = new AsyncDisposableStack();
  readonly #engines: MeshOptions;
  readonly #env: Readonly<Record<string, string>>;
  readonly #nodes: Spawned[] = [];
  #published = 0;

  constructor({ registry, broker }: Engines) {
    const home = mkdtempSync(join(tmpdir(), "muon-deploy-"));
    this.#stack.defer(() => rmSync(home, { recursive: true, force: true }));
    const registryAddress = join(home, "registry");
    const brokerAddress = join(home, "events.db");
    this.#engines = {
      ...registry === undefined ? { registryAddress } : { registry },
      ...broker === undefined ? { broker: "sqlite", brokerAddress } : { broker },
    };
    this.#env = {
      XDG_STATE_HOME: home,
      ...registry === undefined ? { MUON_REGISTRY_ADDRESS: registryAddress } : { MUON_REGISTRY: registry },
      ...broker === undefined
        ? { MUON_BROKER: "sqlite", MUON_BROKER_ADDRESS: brokerAddress }
        : { MUON_BROKER: broker },
    };
  }

  /** Starts a node of its own version. */
  spawn(id: string, database: string, { env = {} } = {}): Spawned {
    const own = {
      MUON_SERVER_ID: id,
      MUON_SERVER_VERSION: `1.${this.#nodes.length}.0`,
      MUON_DATABASE: database,
    };
    const node = spawnOn(currentRuntime(), BILLING, {
      env: { ...this.#env, ...own, ...env },
    });
    this.#nodes.push(node);
    return this.#stack.use(node);
  }

  /** The same, and waits until the node runs. */
  async deploy(id: string, database: string): Promise<Spawned> {
    const node = this.spawn(id, database);
    await node.ready(/is running/);
    return node;
  }

  /** Starts the command `muon`. */
  muon(args: readonly string[]): Spawned {
    return this.#stack.use(spawnOn(currentRuntime(), "toolkit/cli/muon.ts", { args, env: this.#env }));
  }

  /** Connects this process. */
  async connect(): Promise<Mesh> {
    return this.#stack.use(await connect({ ...this.#engines, log: SILENT }));
  }

  /** Begins to publish, and to call directly and through a gateway. */
  async load(): Promise<void> {
    const [api] = await this.muon(["api", "--api_address", "127.0.0.1:0"]).ready(/http:\/\/[\d.:]+/);
    const mesh = await this.connect();
    this.#repeat(() => mesh.call("billing", "Billing.Charge", {}));
    this.#repeat(() => mesh.publish("orders", { order: this.#published++ }));
    this.#repeat(async () => {
      const response = await fetch(`${api}/charges`, { method: "POST" });
      assert.ok(response.ok, await response.text());
    });
  }

  /** Waits until some more events, and all earlier ones, are handled. Returns the number of repeated attempts. */
  async handled(more: number): Promise<number> {
    const wanted = Array.from({ length: this.#published + more }, (_, order) => `done event ${order}`);
    const lines = (): string[] => this.#nodes.flatMap(({ stdout }) => stdout.split("\n"));
    const missing = (): string[] => [...new Set(wanted).difference(new Set(lines()))];
    await until(() => missing().length === 0, { state: missing });
    const attempts = lines().filter((line) => line.startsWith("began event"));
    return attempts.length - new Set(attempts).size;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }

  #repeat(send: () => Promise<unknown>): void {
    let isOver = false;
    const sending = (async () => {
      while (!isOver) {
        const sent = Date.now();
        await send().catch((error) => this.failures.push({ sent, error: String(error) }));
        await sleep(10);
      }
    })();
    this.#stack.defer(() => {
      isOver = true;
      return sending;
    });
  }
}
