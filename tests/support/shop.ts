/**
 * The services of `examples/shop` in this process, and `muon web` that shows them.
 *
 * @module
 */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Catalog } from "../../examples/shop/catalog.ts";
import { Mailer } from "../../examples/shop/mailer.ts";
import { Orders } from "../../examples/shop/orders.ts";
import { Payments } from "../../examples/shop/payments.ts";
import { Users } from "../../examples/shop/users.ts";
import { connect, createService, type Mesh, type MeshOptions, type Service } from "../../mod.ts";
import { startMuon } from "./command.ts";

/** A running shop. Disposing it stops everything. */
export interface Shop extends AsyncDisposable {
  /** Registry and broker that its services use. */
  readonly options: MeshOptions;
  /** Calls them. */
  readonly mesh: Mesh;
  /** Its services, by their names without `shop.`. */
  readonly services: Readonly<Record<string, Service>>;
}

/** Starts the five services. */
export async function startShop(): Promise<Shop> {
  const folder = await mkdtemp(join(tmpdir(), "muon-shop-"));
  const options: MeshOptions = {
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
    logLevel: "error",
  };
  const services: Record<string, Service> = {};
  for (const [name, target] of Object.entries({ Users, Catalog, Payments, Orders, Mailer })) {
    const service = createService(options).handle(target);
    await service.start();
    services[name.toLowerCase()] = service;
  }
  const mesh = await connect(options);
  return {
    options,
    mesh,
    services,
    async [Symbol.asyncDispose]() {
      await mesh[Symbol.asyncDispose]();
      await Promise.all(Object.values(services).map((service) => service.stop()));
      await rm(folder, { recursive: true, force: true });
    },
  };
}

/**
 * Runs `muon web` in this process.
 *
 * @returns Where it is, the link that signs a browser in, and the headers with its token. Disposing it ends the command.
 */
export async function startWeb(code: MeshOptions): Promise<
  { readonly url: string; readonly link: string; readonly headers: Record<string, string> } & AsyncDisposable
> {
  const muon = startMuon("web --web_address :0", { code });
  const link = await muon.printed(/http:\S+/);
  const { origin, searchParams } = new URL(link);
  const headers = { authorization: `Bearer ${searchParams.get("token")}` };
  return { url: origin, link, headers, [Symbol.asyncDispose]: muon[Symbol.asyncDispose] };
}
