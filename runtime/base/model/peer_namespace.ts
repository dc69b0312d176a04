/**
 * Prevents a call from running in another namespace, or at a node of another registry. This could happen because the
 * record of a crashed node stays in the registry for a while, and a foreign node may get its address.
 *
 * A _realm_ is a hash of what identifies a node's registry. The node writes it into its record, and the caller names it
 * among the namespaces of a call. So it need only be the same after a restart, and not at all nodes.
 *
 * @module
 */

import { utf8 } from "../util/bytes.ts";
import { fnv1a64 } from "../util/fnv.ts";
import { MuonError } from "./errors.ts";

/** The value that a process sends to its peers if it is in no namespace. No namespace can have this name. */
export const NO_NAMESPACE = "-";

/** The key, in a node's metadata, of the node's realm. */
export const REALM_KEY = "muon_realm";
/** The first character of a realm, which no namespace has. */
const REALM_MARK = "~";

/** Returns the realms in which a node with this registry runs calls. The first is for its record. */
export function realmsOf(
  { name, address = "", identities = [address] }: {
    readonly name: string;
    readonly address?: string | undefined;
    readonly identities?: readonly string[] | undefined;
  },
): string[] {
  return identities.map((identity) => REALM_MARK + fnv1a64(utf8(`${name} ${identity}`)));
}

/**
 * Returns the namespace that a process reports to its peers. It is `undefined` if the program has passed its own
 * registry object, and that object does not say which namespace it uses.
 *
 * @param registryOption The value of the option `registry`.
 */
export function namedNamespace(
  registry: { readonly namespace?: string | undefined },
  registryOption: unknown,
): string | undefined {
  return registry.namespace ?? (registryOption === registry ? undefined : NO_NAMESPACE);
}

/**
 * Returns the error for a call that has reached a node of another namespace or realm, or `undefined` if both match.
 * The error is the same as from a node that does not serve the service, so the caller tries another node.
 *
 * @param allowed The namespaces in which the call may run, and then its realm, separated by commas. What the list
 *   leaves out is not checked, and neither is what the node does not report.
 */
export function wrongNamespace(
  allowed: string | undefined,
  { namespace, realm }: { readonly namespace?: string | undefined; readonly realm?: string | undefined },
): MuonError | undefined {
  if (allowed === undefined) return undefined;
  if (namespace !== undefined && !allowed.startsWith(REALM_MARK) && !lists(allowed, namespace)) {
    const namespacePhrase = namespace === NO_NAMESPACE
      ? "in no namespace"
      : `in the namespace "${namespace}"`;
    return refusal(
      `is ${namespacePhrase}, and the caller is not. To call across namespaces, pass the option address`,
    );
  }
  if (realm === undefined || allowed.endsWith(realm)) return undefined;
  const realmAt = allowed.indexOf(REALM_MARK);
  if (realmAt < 0 || lists(realm, allowed.slice(realmAt))) return undefined;
  return refusal("uses another registry or gossip ring than the node that was registered there");
}

/** Whether a list with commas has a name. Its first name is tested without an allocation, because each call asks. */
function lists(list: string, name: string): boolean {
  return list.startsWith(name) && list[name.length] === "," || list === name ||
    list.split(",").includes(name);
}

function refusal(reason: string): MuonError {
  return new MuonError("unimplemented", `The node at this address ${reason}`, {
    id: "muon.server",
    code: 404,
    notProcessed: true,
  });
}
