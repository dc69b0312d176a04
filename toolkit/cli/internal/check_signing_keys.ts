/**
 * Finds the nodes that refuse valid tokens because they look for the signing keys in a store of their own.
 *
 * @module
 */

import { authenticator, authenticatorWithRules } from "../../../os/auth/authenticator.ts";
import { AUTH_BUCKET } from "../../../os/auth/layout.ts";
import { parseStoreUrls } from "../../../os/kv/urls.ts";
import { queryEachNode, registeredNodesOf } from "../../../os/shared/registered_nodes.ts";
import type { Node, ResourceReport } from "../../../plugin.ts";
import { splitUrl } from "../../../runtime/plugin/plugin.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";

/** A process that issues or verifies tokens with the keys in its store. */
interface SigningKeyUser {
  /** Name of its service. */
  readonly name: string;
  /**
   * Where the process keeps its keys. `default`: in the default file on its own host. `chosen`: in a store that `--kv`
   * names.
   */
  readonly storeKind: "default" | "chosen" | undefined;
  /** The node of the process. @default {none: the process is this command} */
  readonly node?: Node;
}

/**
 * Returns a finding for each node that uses the default store, and so has different signing keys than other processes.
 * Two stores that were chosen with `--kv` are not compared, because different URLs may lead to the same server.
 */
export async function checkSigningKeys(
  { commandLine, records, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  const nodeKeyUsers = await queryEachNode(registeredNodesOf(records), async ({ record, node }) => {
    const { resources: resourceReports, error } = await readResourceUsage(
      commandLine,
      { ...record, nodes: [node] },
      signal,
      [
        authenticator.name,
        authenticatorWithRules.name,
      ],
    );
    // Fall back to the node's metadata if its resources cannot be read, as may happen on another host. It is then
    // unknown whether the node uses tokens.
    const storeKind = error === undefined ? storeKindOfNode(resourceReports) : storeKindFromMetadata(node);
    return { name: record.name, node, storeKind };
  });
  // Include this command in place of `muon token` and `muon api`: they register no node, but usually have the same
  // settings.
  const keyUsers: readonly SigningKeyUser[] = [...nodeKeyUsers, {
    name: "this command",
    storeKind: storeKindOfCommand(commandLine),
  }];
  return nodeKeyUsers.filter(({ storeKind }) => storeKind === "default").flatMap(
    ({ name, node }): Finding | [] => {
      const serviceNamesWithOtherKeys = new Set(
        keyUsers.filter((keyUser) => hasOtherKeys(keyUser, node)).map((keyUser) => keyUser.name),
      );
      if (serviceNamesWithOtherKeys.size === 0) return [];
      return {
        ok: "warn",
        what:
          `${name} at ${node.address} uses the default store, so it shares no signing keys with ${
            [...serviceNamesWithOtherKeys].join(", ")
          }: ` +
          `if one of them signs a token, the other refuses it with 401 "no applicable key"`,
        next: `start ${name} with the same MUON_KV or --kv as the other services`,
      };
    },
  );
}

/** Returns whether a process has different signing keys than a node that uses the default store. */
function hasOtherKeys(keyUser: SigningKeyUser, node: Node): boolean {
  if (keyUser.storeKind !== "default") return keyUser.storeKind === "chosen";
  const nodeStoreId = node.metadata.muon_local_store;
  const keyUserStoreId = keyUser.node?.metadata.muon_local_store;
  return nodeStoreId !== undefined && keyUserStoreId !== undefined && nodeStoreId !== keyUserStoreId;
}

function storeKindOfNode(
  resourceReports: readonly ResourceReport[],
): SigningKeyUser["storeKind"] {
  const authResource = resourceReports.find(({ name }) =>
    name === authenticator.name || name === authenticatorWithRules.name
  );
  const factValueOf = (factName: string): string | undefined =>
    authResource?.facts.find(({ name }) => name === factName)?.value;
  if (splitUrl(factValueOf("issuer") ?? "").name !== "store") return undefined;
  const storeUrl = factValueOf("store");
  return storeUrl === undefined ? undefined : storeKindOf(storeUrl);
}

/**
 * Guesses where a node keeps its signing keys. The node's metadata says only whether it uses the default store's file,
 * and not whether the keys are in that file.
 */
function storeKindFromMetadata(node: Node): SigningKeyUser["storeKind"] {
  return node.metadata.muon_local_store === undefined ? "chosen" : "default";
}

function storeKindOfCommand(commandLine: CommandLine): SigningKeyUser["storeKind"] {
  if (commandLine.setting("kv") === undefined) return undefined;
  try {
    const storeUrls = parseStoreUrls({ setting: (name: string) => commandLine.setting(name)! }, "kv");
    const storeUrl = storeUrls.get(AUTH_BUCKET) ?? storeUrls.get("");
    return storeUrl === undefined ? undefined : storeKindOf(storeUrl);
  } catch {
    // Ignore an invalid `--kv` here, because `checkRules` reports it.
    return undefined;
  }
}

function storeKindOf(storeUrl: string): SigningKeyUser["storeKind"] {
  const { name: urlScheme, address } = splitUrl(storeUrl);
  // Treat the store as unknown, because the service `muon.kv` may itself serve the default file.
  if (urlScheme === "muon") return undefined;
  return urlScheme === "sqlite" && address === undefined ? "default" : "chosen";
}
