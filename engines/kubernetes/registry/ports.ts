/**
 * Chooses the port of a Service that calls go to.
 *
 * @module
 */

import { FOREIGN_PROTOCOLS, protocolFromHints } from "../../../runtime/registry/driver.ts";

/** Matches the usual names of ports that do not serve calls, such as a port for metrics. */
const AUXILIARY_PORT_NAME =
  /(^|-)(metrics|prometheus|monitoring|admin|management|healthz?|status|debug|pprof)(-|$)/;

/** A port of a Service, or of an EndpointSlice. */
export interface Port {
  /** The port's name, which is the same in the Service and in its slices. A Service with only one port may leave it out. */
  readonly name?: string;
  /** The port number. In an EndpointSlice, this is the number on the pods. */
  readonly port?: number;
  /** `TCP`, `UDP` or `SCTP`. */
  readonly protocol?: string;
  /** The application protocol on top of TCP. */
  readonly appProtocol?: string;
}

/** The result of {@link choosePort}. */
export interface PortChoice {
  /** The name of the chosen port, or `undefined` if there is no TCP port. */
  readonly name: string | undefined;
  /** Whether the choice is a guess, because another port would fit equally well. */
  readonly isGuess: boolean;
}

/** Returns the values of a port that may reveal its protocol, such as its `appProtocol` and its name. */
export function protocolHintsOf({ appProtocol, name }: Port): unknown[] {
  return [appProtocol, name, appProtocol === "kubernetes.io/h2c" && "grpc"];
}

/**
 * Chooses the port of a Service that calls go to.
 *
 * @param ports `listed` has the ports of all EndpointSlices, which do not keep the Service's order. `declared` has the
 *   ports of the Service itself, if the account may read it.
 * @param options The query options of the registry's address.
 */
export function choosePort(
  { listed, declared }: { readonly listed: readonly Port[]; readonly declared: readonly Port[] | undefined },
  options: ReadonlyMap<string, string>,
): PortChoice {
  for (const wantedPort of options.get("port")?.split(",") ?? []) {
    const matchingPort = listed.filter(isTcp).find(({ name: portName, port }) =>
      portName === wantedPort || String(port) === wantedPort
    );
    if (matchingPort !== undefined) return { name: matchingPort.name ?? "", isGuess: false };
  }
  const tcpPorts = (declared ?? listed).filter(isTcp);
  const portsWithKnownProtocol = tcpPorts.filter((port) =>
    protocolFromHints(protocolHintsOf(port)) !== undefined
  );
  const portsWithProtocol = (protocol: string | undefined): Port[] =>
    portsWithKnownProtocol.filter((port) => protocolFromHints(protocolHintsOf(port)) === protocol);
  const portGroupsByPreference = [
    portsWithProtocol(options.get("protocol")),
    ...declared === undefined ? FOREIGN_PROTOCOLS.map(portsWithProtocol) : [portsWithKnownProtocol],
    tcpPorts.filter(({ name: portName = "" }) => !AUXILIARY_PORT_NAME.test(portName)),
    tcpPorts,
  ];
  const [portName, ...otherPortNames] = new Set(
    portGroupsByPreference.find((group) => group.length > 0)?.map(({ name: portName = "" }) => portName),
  );
  return { name: portName, isGuess: declared === undefined && otherPortNames.length > 0 };
}

function isTcp({ port, protocol = "TCP" }: Port): boolean {
  return Boolean(port) && protocol === "TCP";
}
