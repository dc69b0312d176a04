/**
 * Prevents a call from running in another namespace. This could happen because the record of a crashed node stays in
 * the registry for a while, and a node of another namespace may get its address.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

/** The value that a process sends to its peers if it is in no namespace. No namespace can have this name. */
export const NO_NAMESPACE = "-";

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
 * Returns the error for a call that has reached a node of another namespace, or `undefined` if the namespace matches.
 * The error is the same as from a node that does not serve the service, so the caller tries another node.
 *
 * @param allowedNamespaces The namespaces in which the call may run, separated by commas. `undefined` allows all
 *   namespaces.
 * @param nodeNamespace The namespace of the node, or `undefined` if the node does not report one.
 */
export function wrongNamespace(
  allowedNamespaces: string | undefined,
  nodeNamespace: string | undefined,
): MuonError | undefined {
  if (
    allowedNamespaces === undefined || nodeNamespace === undefined || allowedNamespaces === nodeNamespace ||
    allowedNamespaces.split(",").includes(nodeNamespace)
  ) {
    return undefined;
  }
  const namespacePhrase = nodeNamespace === NO_NAMESPACE
    ? "in no namespace"
    : `in the namespace "${nodeNamespace}"`;
  return new MuonError(
    "unimplemented",
    `The node at this address is ${namespacePhrase}, and the caller is not. To call across namespaces, pass the option address`,
    {
      id: "muon.server",
      code: 404,
      notProcessed: true,
    },
  );
}
