/**
 * Options for `node:tls`, which the adapters and the clients of engines use.
 *
 * @module
 */

import type { PeerTlsOptions } from "./platform.ts";

/** The options of `tls.connect` that muon sets. */
export interface NodeTlsOptions {
  /** The trusted certificate authorities. */
  readonly ca: string | undefined;
  /** The client's certificate chain. */
  readonly cert: string | undefined;
  /** The client's key. */
  readonly key: string | undefined;
  /** The server name that is sent in the handshake (SNI). */
  readonly servername?: string;
  /** Replaces the check of the names in the certificate. The runtime still checks the certificate's authority and dates. */
  readonly checkServerIdentity?: (name: string, certificate: object) => Error | undefined;
}

/** Whether a host is an IP address, not a name. */
export function isIpHost(host: string): boolean {
  return /^[\d.]+$|:/.test(host);
}

/**
 * Returns options that accept a certificate for the host, or for any of `serverNames`. An IPv6 address may be in
 * brackets.
 */
export function nodeTlsOptions(
  host: string,
  { ca, cert, key, serverNames = [], onlyServerNames }: PeerTlsOptions,
): NodeTlsOptions {
  const acceptedNames = (onlyServerNames ? serverNames : [...serverNames, host])
    .map((name) => name.replace(/^\[|\]$/g, ""));
  // Choose the server name for SNI explicitly: Node sends none by default, and refuses an IP address as the name.
  const servername = acceptedNames.find((name) => !isIpHost(name));
  const options = { ca, cert, key, ...(servername === undefined ? {} : { servername }) };
  if (serverNames.length === 0) return options;
  // deno-lint-ignore muon/globals no-process-global -- every runtime that takes these options has it
  const { checkServerIdentity: check } = process.getBuiltinModule("node:tls");
  return {
    ...options,
    checkServerIdentity(_, certificate) {
      const errors = acceptedNames.map((name) => check(name, certificate as Parameters<typeof check>[1]));
      return errors.includes(undefined) ? undefined : errors[0];
    },
  };
}
