/**
 * Chooses the port of a Service that calls go to.
 *
 * @module
 */

import { FOREIGN_PROTOCOLS, protocolIn } from "../../../runtime/registry/foreign.ts";

/** The usual names of ports that take no calls. */
const AUXILIARY = /(^|-)(metrics|prometheus|monitoring|admin|management|healthz?|status|debug|pprof)(-|$)/;

/** A port of a Service, or of an EndpointSlice. */
export interface Port {
  /** Its name, which is the same in both. The only port of a Service needs none. */
  readonly name?: string;
  /** Its number. A slice has the number at the pods. */
  readonly port?: number;
  /** `TCP`, `UDP` or `SCTP`. */
  readonly protocol?: string;
  /** The protocol above TCP. */
  readonly appProtocol?: string;
}

/** The result of {@link choosePort}. */
export interface PortChoice {
  /** The name of the port; `undefined` if there is no TCP port. */
  readonly name: string | undefined;
  /** Whether another port would fit as well. */
  readonly isGuess: boolean;
}

/** Returns the words of a port that may name its protocol. */
export function hintsOf({ appProtocol, name }: Port): unknown[] {
  return [appProtocol, name, appProtocol === "kubernetes.io/h2c" && "grpc"];
}

/**
 * Chooses a port.
 *
 * @param ports `listed`: those of all slices, which do not keep the Service's order. `declared`: those of the Service, if
 * it can be read.
 * @param options Those of the registry's address.
 */
export function choosePort(
  { listed, declared }: { readonly listed: readonly Port[]; readonly declared: readonly Port[] | undefined },
  options: ReadonlyMap<string, string>,
): PortChoice {
  for (const wanted of options.get("port")?.split(",") ?? []) {
    const found = listed.filter(isTcp).find(({ name, port }) => name === wanted || String(port) === wanted);
    if (found !== undefined) return { name: found.name ?? "", isGuess: false };
  }
  const ports = (declared ?? listed).filter(isTcp);
  const hinted = ports.filter((port) => protocolIn(hintsOf(port)) !== undefined);
  const speaking = (protocol: string | undefined): Port[] =>
    hinted.filter((port) => protocolIn(hintsOf(port)) === protocol);
  const preferences = [
    speaking(options.get("protocol")),
    ...declared === undefined ? FOREIGN_PROTOCOLS.map(speaking) : [hinted],
    ports.filter(({ name = "" }) => !AUXILIARY.test(name)),
    ports,
  ];
  const [name, ...others] = new Set(
    preferences.find((group) => group.length > 0)?.map(({ name = "" }) => name),
  );
  return { name, isGuess: declared === undefined && others.length > 0 };
}

function isTcp({ port, protocol = "TCP" }: Port): boolean {
  return Boolean(port) && protocol === "TCP";
}
