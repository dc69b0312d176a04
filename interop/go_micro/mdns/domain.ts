/**
 * The domain of a namespace in the `mdns` registry: `NAMESPACE.muon` instead of `micro`.
 *
 * @module
 */

import type { DnsMessage } from "../../../runtime/base/util/dns_message.ts";

/** The mDNS domain in which the registry handles all names. It is also Go Micro's domain. */
export const DOMAIN = "micro";

/**
 * Swaps the `micro` domain and the namespace's domain at the end of a name. The registry itself always works with
 * `micro`, and its sockets apply this swap to incoming and outgoing names. So names of the namespace arrive in `micro`,
 * while Go Micro's names arrive in a domain that the registry ignores.
 */
export function swapDomain(namespace: string | undefined, name: string): string {
  if (namespace === undefined) return name;
  const [defaultSuffix, namespaceSuffix] = [`.${DOMAIN}`, `.${namespace}.muon`];
  if (name.endsWith(defaultSuffix)) return name.slice(0, -defaultSuffix.length) + namespaceSuffix;
  return name.endsWith(namespaceSuffix) ? name.slice(0, -namespaceSuffix.length) + defaultSuffix : name;
}

/** Applies {@link swapDomain} to all names of a message. */
export function swapDomains(namespace: string | undefined, message: DnsMessage): DnsMessage {
  if (namespace === undefined) return message;
  const swapNames = <T extends { readonly name: string; readonly target?: string }>(part: T): T => ({
    ...part,
    name: swapDomain(namespace, part.name),
    ...part.target !== undefined && { target: swapDomain(namespace, part.target) },
  });
  return {
    ...message,
    questions: message.questions.map(swapNames),
    answers: message.answers.map(swapNames),
    authorities: message.authorities.map(swapNames),
    additionals: message.additionals.map(swapNames),
  };
}
