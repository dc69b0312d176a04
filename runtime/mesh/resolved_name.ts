/**
 * Resolves an address such as `dns+grpc://payments:50051` to nodes: one node for each IP address of its host name.
 *
 * @module
 */

import type { NameSelector } from "../client/client.ts";
import { hostAndPort } from "../base/system/server_address.ts";
import { messageOf, MuonError } from "../base/model/errors.ts";
import { AUTHORITY, UNLISTED } from "../base/model/record/foreign_nodes.ts";
import type { Node, ServiceRecord } from "../base/model/record/record.ts";
import { createFollowedRegistry } from "../registry/driver.ts";
import { createSelector, type SelectorOptions } from "../selector/registry_selector.ts";
import type { System } from "../base/system/platform.ts";

/** The time between two DNS lookups of a name that is in use, in ms. It is the same as in the `dns` registry. */
const LOOKUP_INTERVAL = 5_000;

/** Options of {@link createNameSelector}. The platform must have `lookUpHost`. */
export type NameSelectorOptions =
  & Pick<SelectorOptions, "strategy" | "ejection" | "subset" | "log">
  & { readonly system: System };

/**
 * Creates a selector that balances calls over the IP addresses of a host name. While lookups fail, the selector keeps
 * the addresses that it last found.
 *
 * @param namedNode The node with the address `name:port`. Each IP address becomes a node with the same metadata.
 */
export function createNameSelector(namedNode: Node, options: NameSelectorOptions): NameSelector {
  const { system: { clock, platform }, log } = options;
  const colonIndex = namedNode.address.lastIndexOf(":");
  const hostName = namedNode.address.slice(0, colonIndex).replace(/^\[|\]$/g, "");
  const port = Number(namedNode.address.slice(colonIndex + 1));
  const metadata = { [AUTHORITY]: namedNode.address, ...namedNode.metadata };

  async function resolveRecords(service: string | undefined): Promise<readonly ServiceRecord[]> {
    if (service === undefined) return [];
    const ipAddresses = await platform.lookUpHost!(hostName).catch((cause) => {
      const detail = `no answer for ${hostName}: ${Object(cause).code ?? messageOf(cause)}`;
      throw new MuonError("unavailable", detail, { id: "muon.client", cause });
    });
    return ipAddresses.map((host): ServiceRecord => {
      const address = hostAndPort({ host, port });
      const nodes = [{ id: address, address, metadata }];
      return { name: service, version: "", metadata: { [UNLISTED]: "true" }, endpoints: [], nodes };
    });
  }

  const registry = createFollowedRegistry(
    {
      name: "dns",
      address: namedNode.address,
      writer: "add and remove addresses at the DNS server",
      read: resolveRecords,
    },
    { clock, log, poll: LOOKUP_INTERVAL },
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
