/**
 * Parses the address of a Kafka cluster.
 *
 * @module
 */

import {
  ENVELOPE_RULE_PATTERN,
  type EnvelopeRule,
  envelopeRuleOf,
  MESSAGE_FORMAT_PATTERN,
  type MessageFormat,
} from "../../../runtime/broker/native.ts";
import {
  type Address,
  type AddressFormat,
  BOOLEAN_VALUE,
  parseAddress,
  type Server,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";

/** The address that is used if `--broker_address` is not set. */
export const DEFAULT_ADDRESS = "127.0.0.1:9092";

const POSITIVE_INTEGER_PATTERN = /^[1-9]\d{0,3}$/;

const ADDRESS_FORMAT: AddressFormat = {
  engine: "Kafka",
  usage: "host:port,host:port or kafka://user:password@host:port",
  port: 9092,
  schemes: { kafka: { secure: false }, kafkas: { secure: true } },
  options: {
    tls: BOOLEAN_VALUE,
    mechanism: /^(plain|scram-sha-(256|512)|oauthbearer)$/i,
    oauth_url: /^https?:\/\/[^@]+$/,
    oauth_scope: TEXT_VALUE,
    oauth_extensions: /^[a-z]+=[\w.:-]+(,[a-z]+=[\w.:-]+)*$/i,
    client_id: /^[!-~]{1,255}$/,
    compression: /^(none|gzip|snappy|lz4|zstd)$/,
    create_topics: BOOLEAN_VALUE,
    partitions: POSITIVE_INTEGER_PATTERN,
    replicas: POSITIVE_INTEGER_PATTERN,
    groups: /^(topic|plain)$/,
    partitioner: /^(murmur2|consistent)_random$/,
    format: MESSAGE_FORMAT_PATTERN,
    envelope: ENVELOPE_RULE_PATTERN,
  },
};

/** A login with SASL and a password. */
export interface PasswordLogin {
  /** The SASL mechanism that verifies the password. */
  readonly mechanism: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512";
  /** The user. */
  readonly username: string;
  /** The password. */
  readonly password: string;
}

/** The credentials of a client at an OAuth 2 provider. */
export interface OAuthClient {
  /** The provider's token endpoint. */
  readonly url: string;
  /** The client's id. */
  readonly id: string;
  /** The client's secret. */
  readonly secret: string;
  /** The OAuth scope to request. */
  readonly scope: string | undefined;
}

/** A login with SASL and an access token. */
export interface TokenLogin {
  /** Kafka's name of this SASL mechanism. */
  readonly mechanism: "OAUTHBEARER";
  /** The OAuth client that requests the tokens. If `undefined`, the program provides the tokens itself. */
  readonly client: OAuthClient | undefined;
  /** The SASL extensions that are sent with the token. */
  readonly extensions: Readonly<Record<string, string>>;
}

/** The settings that are parsed from a Kafka address. */
export interface KafkaAddress {
  /** The bootstrap servers, from which the client learns the other nodes of the cluster. */
  readonly servers: readonly Server[];
  /** The bootstrap servers as text, without secrets. */
  readonly text: string;
  /** Whether connections use TLS. */
  readonly secure: boolean;
  /** The SASL login, or `undefined` if the client does not log in. */
  readonly login: PasswordLogin | TokenLogin | undefined;
  /** Kafka's `client.id`. If `undefined`, the name of the service is used. */
  readonly clientId: string | undefined;
  /** How the records that muon writes are compressed. */
  readonly compression: "none" | "gzip" | "snappy" | "lz4" | "zstd";
  /** Whether muon creates missing topics. */
  readonly createsTopics: boolean;
  /**
   * The number of partitions of a topic that muon creates. If `undefined`, muon requests 12, or fewer if the cluster
   * refuses that.
   */
  readonly partitions: number | undefined;
  /** The number of replicas of a topic that muon creates. If `undefined`, the server's default applies. */
  readonly replicas: number | undefined;
  /** Whether a consumer group's name is only the queue name, instead of `queue.topic`. */
  readonly plainGroups: boolean;
  /**
   * Whether the partition of a key is chosen with CRC32, as librdkafka does by default, instead of as Java's producer
   * does.
   */
  readonly hashesWithCrc: boolean;
  /** The message format in which events are written. */
  readonly format: MessageFormat;
  /** The rule that decides which message bodies are decoded as a Go Micro envelope. */
  readonly envelope?: EnvelopeRule | undefined;
}

/**
 * Parses a Kafka address.
 *
 * @param options `isExternal` is whether the address is for external topics, which belong to other programs.
 * @throws {TypeError} If the address is invalid. The error message never contains the password.
 */
export function parseKafkaAddress(
  address: string,
  { isExternal = false }: { readonly isExternal?: boolean } = {},
): KafkaAddress {
  const parsedAddress = parseAddress(address, ADDRESS_FORMAT);
  const { servers, text, secure, options } = parsedAddress;
  return {
    servers,
    text,
    secure: secure || options.get("tls") === "true",
    login: options.get("mechanism")?.toLowerCase() === "oauthbearer"
      ? parseTokenLogin(parsedAddress)
      : parsePasswordLogin(parsedAddress),
    clientId: options.get("client_id"),
    compression: (options.get("compression") ?? "none") as KafkaAddress["compression"],
    createsTopics: options.get("create_topics") !== "false",
    partitions: options.has("partitions") ? Number(options.get("partitions")) : undefined,
    replicas: options.has("replicas") ? Number(options.get("replicas")) : undefined,
    plainGroups: (options.get("groups") ?? (isExternal ? "plain" : "topic")) === "plain",
    hashesWithCrc: options.get("partitioner") === "consistent_random",
    format: (options.get("format") ?? "native") as MessageFormat,
    envelope: isExternal ? "external" : envelopeRuleOf(options),
  };
}

function parsePasswordLogin({ user, password, options }: Address): PasswordLogin | undefined {
  const unusedOAuthOption = options.keys().find((name) => name.startsWith("oauth_"));
  if (unusedOAuthOption !== undefined) {
    throw new TypeError(`?${unusedOAuthOption}= in the address of Kafka needs ?mechanism=oauthbearer`);
  }
  if ((user === "") !== (password === "") || (user === "" && options.has("mechanism"))) {
    throw new TypeError("A login at Kafka needs a user and a password: kafka://user:password@host:port");
  }
  const mechanism = (options.get("mechanism") ?? "scram-sha-512").toUpperCase() as PasswordLogin["mechanism"];
  return user === "" ? undefined : { mechanism, username: user, password };
}

function parseTokenLogin({ user: id, password: secret, options }: Address): TokenLogin {
  const url = options.get("oauth_url") ?? "";
  const scope = options.get("oauth_scope");
  const extensionPairs = options.get("oauth_extensions")?.split(",") ?? [];
  const hasClient = [url, id, secret, scope].some(Boolean);
  if (hasClient && (id === "" || secret === "" || !URL.canParse(url))) {
    throw new TypeError(
      "A login at Kafka with OAuth needs the client's id and secret as user and password, and ?oauth_url=",
    );
  }
  return {
    mechanism: "OAUTHBEARER",
    client: hasClient ? { url, id, secret, scope } : undefined,
    extensions: Object.fromEntries(extensionPairs.map((pair) => pair.split("="))),
  };
}
