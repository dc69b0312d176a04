/**
 * The address of a service on the edge.
 *
 * @module
 */

/** The address at which a service is reached, and whether it uses TLS. */
export interface EdgeAddress {
  /** The address, as `host:port`. */
  readonly address: string;
  /** Whether to use TLS. */
  readonly secure: boolean;
}

/** Returns the address of a URL. If the URL has no port, the default port of its scheme is used. */
export function edgeAddressOf({ hostname, port, protocol }: URL): EdgeAddress {
  const isSecure = protocol === "https:";
  return { address: `${hostname}:${port || (isSecure ? 443 : 80)}`, secure: isSecure };
}

/**
 * Parses the option `advertise`.
 *
 * @throws {TypeError} If the option is not an HTTP or HTTPS URL without a path.
 */
export function parseAdvertisedAddress(advertise: string): EdgeAddress {
  const url = URL.parse(advertise);
  if ((url?.protocol === "https:" || url?.protocol === "http:") && url.pathname === "/") {
    return edgeAddressOf(url);
  }
  throw new TypeError(
    `advertise must be the URL of a host, as https://greeter.example.com: current value is ${
      JSON.stringify(advertise)
    }`,
  );
}
