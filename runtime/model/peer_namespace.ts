/**
 * Keeps a call from running in another namespace. The record of a node that has crashed stays for a while, and a node of
 * another namespace may get its address.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

/** What a process says that is in no namespace. No namespace can have this name. */
export const NO_NAMESPACE = "-";

/**
 * Returns the namespace that a process names to its peers. That is `undefined` if its registry is an object from the
 * program that does not say which namespace it keeps to.
 *
 * @param chosen The option `registry`.
 */
export function namedNamespace(
  registry: { readonly namespace?: string | undefined },
  chosen: unknown,
): string | undefined {
  return registry.namespace ?? (chosen === registry ? undefined : NO_NAMESPACE);
}

/**
 * Returns the error for a call that has reached a node of another namespace. It is that of a node which does not serve
 * the service, so the caller tries another node.
 *
 * @param wanted The namespaces in which the call may run, separated by commas; `undefined`: all.
 * @param own The namespace of the node; `undefined` if it names none.
 */
export function wrongNamespace(wanted: string | undefined, own: string | undefined): MuonError | undefined {
  if (wanted === undefined || own === undefined || wanted === own || wanted.split(",").includes(own)) {
    return undefined;
  }
  const where = own === NO_NAMESPACE ? "in no namespace" : `in the namespace "${own}"`;
  return new MuonError(
    "unimplemented",
    `The node at this address is ${where}, and the caller is not. To call across namespaces, pass the option address`,
    {
      id: "muon.server",
      code: 404,
      notProcessed: true,
    },
  );
}
