/**
 * The nodes behind an address such as `dns+grpc://payments:50051`: all IP addresses of its name.
 *
 * @module
 */

import type { NameSelector } from "../client/balanced_addresses.ts";
import { hostAndPort } from "../engine_support/address.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import { AUTHORITY, UNLISTED } from "../model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../model/record/record.ts";
import { createFollowedRegistry } from "../registry/followed.ts";
import { createSelector, type SelectorOptions } from "../selector/registry_selector.ts";
import type { System } from "../system/platform.ts";

/** Time between two lookups of a name that is in use, in ms, as in the `dns` registry. */
const INTERVAL = 5_000;

/** Options of {@link createNameSelector}. The platform must have `lookUpHost`. */
export type NameSelectorOptions =
  & Pick<SelectorOptions, "strategy" | "ejection" | "subset" | "log">
  & { readonly system: System };

/**
 * Creates a selector over the addresses of a name. While lookups fail, it keeps the addresses that it knows.
 *
 * @param named The node at `name:port`. Each address becomes a node with the same metadata.
 */
export function createNameSelector(named: Node, options: NameSelectorOptions): NameSelector {
  const { system: { clock, platform }, log } = options;
  const colon = named.address.lastIndexOf(":");
  const name = named.address.slice(0, colon).replace(/^\[|\]$/g, "");
  const port = Number(named.address.slice(colon + 1));
  const metadata = { [AUTHORITY]: named.address, ...named.metadata };

  async function read(service: string | undefined): Promise<readonly ServiceRecord[]> {
    if (service === undefined) return [];
    const ips = await platform.lookUpHost!(name).catch((cause) => {
      const detail = `no answer for ${name}: ${Object(cause).code ?? messageOf(cause)}`;
      throw new MuonError("unavailable", detail, { id: "muon.client", cause });
    });
    return ips.map((host): ServiceRecord => {
      const address = hostAndPort({ host, port });
      const nodes = [{ id: address, address, metadata }];
      return { name: service, version: "", metadata: { [UNLISTED]: "true" }, endpoints: [], nodes };
    });
  }

  const registry = createFollowedRegistry(
    { name: "dns", address: named.address, writer: "add and remove addresses at the DNS server", read },
    { clock, log, poll: INTERVAL },
  );
  const selector = createSelector({ ...options, registry });
  return {
    selector,
    async [Symbol.asyncDispose]() {
      await selector[Symbol.asyncDispose]();
      await registry[Symbol.asyncDispose]();
    },
  };
}
