/**
 * Finds the nodes that refuse valid tokens because they look for the signing keys in a store of their own.
 *
 * @module
 */

import { authenticator, withRules } from "../../os/auth/authenticator.ts";
import { BUCKET } from "../../os/auth/layout.ts";
import { parseUrls } from "../../os/kv/urls.ts";
import { askEach, placesOf } from "../../os/nodes/places.ts";
import type { Node, ResourceReport } from "../../plugin.ts";
import { splitUrl } from "../../runtime/plugin/plugin.ts";
import { readUsage } from "../inspect/resources.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { Finding, Survey } from "./findings.ts";

/** A process that issues or verifies tokens with the keys in its store. */
interface KeyUser {
  /** Name of its service. */
  readonly name: string;
  /** `default`: the file on its own host. `chosen`: a store that `--kv` names. */
  readonly store: "default" | "chosen" | undefined;
  /** @default {it is this command} */
  readonly node?: Node;
}

/**
 * Returns the nodes with the default store whose keys differ from those of other processes. Two chosen stores are not
 * compared, because different URLs may lead to the same server.
 */
export async function checkSigningKeys({ line, records, signal }: Survey): Promise<readonly Finding[]> {
  const nodes = await askEach(placesOf(records), async ({ record, node }) => {
    const { resources, error } = await readUsage(line, { ...record, nodes: [node] }, signal, [
      authenticator.name,
      withRules.name,
    ]);
    // A node on another host may not show its resources, so it is unknown whether it uses tokens.
    const store = error === undefined ? storeOfNode(node, resources) : storeInMetadata(node);
    return { name: record.name, node, store };
  });
  // `muon token` and `muon api` register no node, but usually have the same settings as this command.
  const users: readonly KeyUser[] = [...nodes, { name: "this command", store: storeOfCommand(line) }];
  return nodes.filter(({ store }) => store === "default").flatMap(({ name, node }): Finding | [] => {
    const others = new Set(users.filter((user) => hasOtherKeys(user, node)).map((user) => user.name));
    if (others.size === 0) return [];
    return {
      ok: "warn",
      what:
        `${name} at ${node.address} uses the default store, so it shares no signing keys with ${
          [...others].join(", ")
        }: ` +
        `if one of them signs a token, the other refuses it with 401 "no applicable key"`,
      next: `start ${name} with the same MUON_KV or --kv as the other services`,
    };
  });
}

/** Whether a process has other keys than a node with the default store. */
function hasOtherKeys(user: KeyUser, node: Node): boolean {
  if (user.store !== "default") return user.store === "chosen";
  const own = node.metadata.muon_local_store;
  const other = user.node?.metadata.muon_local_store;
  return own !== undefined && other !== undefined && own !== other;
}

function storeOfNode(node: Node, resources: readonly ResourceReport[]): KeyUser["store"] {
  const auth = resources.find(({ name }) => name === authenticator.name || name === withRules.name);
  const fact = (wanted: string): string | undefined => auth?.facts.find(({ name }) => name === wanted)?.value;
  if (splitUrl(fact("issuer") ?? "").name !== "store") return undefined;
  const url = fact("store");
  // Nodes of earlier releases do not report the store.
  return url === undefined ? storeInMetadata(node) : storeAt(url);
}

/** The metadata of a node only says whether it uses the default file for anything. */
function storeInMetadata(node: Node): KeyUser["store"] {
  return node.metadata.muon_local_store === undefined ? "chosen" : "default";
}

function storeOfCommand(line: CommandLine): KeyUser["store"] {
  if (line.setting("kv") === undefined) return undefined;
  try {
    const urls = parseUrls({ setting: (name: string) => line.setting(name)! }, "kv");
    const url = urls.get(BUCKET) ?? urls.get("");
    return url === undefined ? undefined : storeAt(url);
  } catch {
    // The check of the rules reports an invalid `--kv`.
    return undefined;
  }
}

function storeAt(url: string): KeyUser["store"] {
  const { name, address } = splitUrl(url);
  // The service `muon.kv` may serve the default file.
  if (name === "muon") return undefined;
  return name === "sqlite" && address === undefined ? "default" : "chosen";
}
