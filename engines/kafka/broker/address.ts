/**
 * The address of a Kafka cluster.
 *
 * @module
 */

import {
  ENVELOPE_RULE,
  type EnvelopeRule,
  envelopeRuleOf,
  MESSAGE_FORMAT,
  type MessageFormat,
} from "../../../runtime/broker/native.ts";
import {
  type Address,
  type AddressForm,
  BOOLEAN,
  parseAddress,
  type Server,
  TEXT,
} from "../../../runtime/engine_support/address.ts";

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
    mechanism: /^(plain|scram-sha-(256|512)|oauthbearer)$/i,
    oauth_url: /^https?:\/\/[^@]+$/,
    oauth_scope: TEXT,
    oauth_extensions: /^[a-z]+=[\w.:-]+(,[a-z]+=[\w.:-]+)*$/i,
    client_id: /^[!-~]{1,255}$/,
    compression: /^(none|gzip|snappy|lz4|zstd)$/,
    create_topics: BOOLEAN,
    partitions: POSITIVE,
    replicas: POSITIVE,
    groups: /^(topic|plain)$/,
    partitioner: /^(murmur2|consistent)_random$/,
    format: MESSAGE_FORMAT,
    envelope: ENVELOPE_RULE,
  },
};

/** A login with SASL and a password. */
export interface PasswordLogin {
  /** How the password is proved. */
  readonly mechanism: "PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512";
  /** The user. */
  readonly username: string;
  /** The password. */
  readonly password: string;
}

/** An account at a provider of OAuth 2. */
export interface OAuthClient {
  /** The provider's token endpoint. */
  readonly url: string;
  /** The client's id. */
  readonly id: string;
  /** The client's secret. */
  readonly secret: string;
  /** The scope to ask for. */
  readonly scope: string | undefined;
}

/** A login with SASL and an access token. */
export interface TokenLogin {
  /** Kafka's name of this login. */
  readonly mechanism: "OAUTHBEARER";
  /** Where tokens come from. `undefined`: the program provides them. */
  readonly client: OAuthClient | undefined;
  /** What is sent with the token. */
  readonly extensions: Readonly<Record<string, string>>;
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
  readonly login: PasswordLogin | TokenLogin | undefined;
  /** Kafka's `client.id`. `undefined`: the name of the service. */
  readonly clientId: string | undefined;
  /** How the records that muon writes are compressed. */
  readonly compression: "none" | "gzip" | "snappy" | "lz4" | "zstd";
  /** Whether muon creates missing topics. */
  readonly createsTopics: boolean;
  /** Number of partitions of a topic that muon creates. `undefined`: 12, or what the cluster allows. */
  readonly partitions: number | undefined;
  /** Number of its replicas. `undefined`: the server's default. */
  readonly replicas: number | undefined;
  /** Whether a consumer group is named as its queue alone. */
  readonly plainGroups: boolean;
  /** Whether a key goes where librdkafka puts it by default, and not where Java's producer does. */
  readonly hashesWithCrc: boolean;
  /** How events are written. */
  readonly format: MessageFormat;
  /** Which bodies are read as Go Micro's envelope. */
  readonly envelope?: EnvelopeRule | undefined;
}

/**
 * Reads an address.
 *
 * @param how `isExternal`: whether the address is that of external topics.
 * @throws {TypeError} If it is invalid. The message has no password.
 */
export function kafkaAddress(
  address: string,
  { isExternal = false }: { readonly isExternal?: boolean } = {},
): KafkaAddress {
  const parsed = parseAddress(address, FORM);
  const { servers, text, secure, options } = parsed;
  return {
    servers,
    text,
    secure: secure || options.get("tls") === "true",
    login: options.get("mechanism")?.toLowerCase() === "oauthbearer"
      ? tokenLogin(parsed)
      : passwordLogin(parsed),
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

function passwordLogin({ user, password, options }: Address): PasswordLogin | undefined {
  const unused = options.keys().find((name) => name.startsWith("oauth_"));
  if (unused !== undefined) {
    throw new TypeError(`?${unused}= in the address of Kafka needs ?mechanism=oauthbearer`);
  }
  if ((user === "") !== (password === "") || (user === "" && options.has("mechanism"))) {
    throw new TypeError("A login at Kafka needs a user and a password: kafka://user:password@host:port");
  }
  const mechanism = (options.get("mechanism") ?? "scram-sha-512").toUpperCase() as PasswordLogin["mechanism"];
  return user === "" ? undefined : { mechanism, username: user, password };
}

function tokenLogin({ user: id, password: secret, options }: Address): TokenLogin {
  const url = options.get("oauth_url") ?? "";
  const scope = options.get("oauth_scope");
  const pairs = options.get("oauth_extensions")?.split(",") ?? [];
  const hasClient = [url, id, secret, scope].some(Boolean);
  if (hasClient && (id === "" || secret === "" || !URL.canParse(url))) {
    throw new TypeError(
      "A login at Kafka with OAuth needs the client's id and secret as user and password, and ?oauth_url=",
    );
  }
  return {
    mechanism: "OAUTHBEARER",
    client: hasClient ? { url, id, secret, scope } : undefined,
    extensions: Object.fromEntries(pairs.map((pair) => pair.split("="))),
  };
}
