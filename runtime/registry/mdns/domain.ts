/**
 * The domain of a namespace in the `mdns` registry: `NAMESPACE.muon` instead of `micro`.
 *
 * @module
 */

import type { DnsMessage } from "../../util/dns_message.ts";

/** The domain that all names are in. */
export const DOMAIN = "micro";

/**
 * Exchanges the two domains in a name. The registry works with `micro`, and its sockets apply this in both directions. So
 * the namespace's names arrive in `micro`, and those of Go Micro in a domain that nobody reads.
 */
export function swapDomain(namespace: string | undefined, name: string): string {
  if (namespace === undefined) return name;
  const [plain, own] = [`.${DOMAIN}`, `.${namespace}.muon`];
  if (name.endsWith(plain)) return name.slice(0, -plain.length) + own;
  return name.endsWith(own) ? name.slice(0, -own.length) + plain : name;
}

/** Applies {@link swapDomain} to all names of a message. */
export function swapDomains(namespace: string | undefined, message: DnsMessage): DnsMessage {
  if (namespace === undefined) return message;
  const renamed = <T extends { readonly name: string; readonly target?: string }>(part: T): T => ({
    ...part,
    name: swapDomain(namespace, part.name),
    ...part.target !== undefined && { target: swapDomain(namespace, part.target) },
  });
  return {
    ...message,
    questions: message.questions.map(renamed),
    answers: message.answers.map(renamed),
    authorities: message.authorities.map(renamed),
    additionals: message.additionals.map(renamed),
  };
}
