/**
 * The address of a Kafka cluster.
 *
 * @module
 */

import { type AddressForm, BOOLEAN, parseAddress, type Server } from "../../engine/address.ts";
import { MESSAGE_FORMAT, type MessageFormat } from "../native.ts";

/** The address without `--broker_address`. */
export const DEFAULT_ADDRESS = "127.0.0.1:9092";

const POSITIVE = /^[1-9]\d{0,3}$/;

const FORM: AddressForm = {
  engine: "Kafka",
  usage: "host:port,host:port or kafka://user:password@host:port",
  port: 9092,
  schemes: { kafka: { secure: false }, kafkas: { secure: true } },
  options: {
    tls: BOOLEAN,
    mechanism: /^(plain|scram-sha-(256|512))$/i,
    partitions: POSITIVE,
    replicas: POSITIVE,
    groups: /^(topic|plain)$/,
    format: MESSAGE_FORMAT,
  },
};

/** A login with SASL. */
export interface Login {
  /** How the password is proved. */
  readonly mechanism: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512";
  /** The user. */
  readonly username: string;
  /** The password. */
  readonly password: string;
}

/** What an address says. */
export interface KafkaAddress {
  /** The nodes that are asked for the others. */
  readonly servers: readonly Server[];
  /** The same as text, without secrets. */
  readonly text: string;
  /** Whether connections use TLS. */
  readonly secure: boolean;
  /** The login. `undefined`: none. */
  readonly login: Login | undefined;
  /** Number of partitions of a topic that muon creates. */
  readonly partitions: number;
  /** Number of its replicas. `undefined`: the server's default. */
  readonly replicas: number | undefined;
  /** Whether a consumer group is named as its queue alone. */
  readonly plainGroups: boolean;
  /** How events are written. */
  readonly format: MessageFormat;
}

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid. The message has no password.
 */
export function kafkaAddress(address: string): KafkaAddress {
  const { servers, text, secure, user, password, options } = parseAddress(address, FORM);
  if ((user === "") !== (password === "") || (user === "" && options.has("mechanism"))) {
    throw new TypeError("A login at Kafka needs a user and a password: kafka://user:password@host:port");
  }
  const mechanism = (options.get("mechanism") ?? "scram-sha-512").toUpperCase() as Login["mechanism"];
  return {
    servers,
    text,
    secure: secure || options.get("tls") === "true",
    login: user === "" ? undefined : { mechanism, username: user, password },
    partitions: Number(options.get("partitions") ?? 12),
    replicas: options.has("replicas") ? Number(options.get("replicas")) : undefined,
    plainGroups: options.get("groups") === "plain",
    format: (options.get("format") ?? "native") as MessageFormat,
  };
}
