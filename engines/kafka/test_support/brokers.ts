/**
 * Brokers of a real Kafka, in real time.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import {
  AclOperations,
  AclPermissionTypes,
  Admin,
  ResourcePatternTypes,
  ResourceTypes,
} from "@platformatic/kafka";
import { system as machine } from "../../../mod.ts";
import type { Broker, DeadLetter, Message, SubscribeOptions } from "../../../runtime/broker/broker.ts";
import { lineLogger, type Logger } from "../../../runtime/base/log/log.ts";
import type { BrokerHarness, BrokerProcess, BrokerSettings } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { createKafkaBroker, type KafkaBroker, type KafkaBrokerOptions } from "../broker/kafka.ts";

const system = await machine();

/** The session timeout in tests, in ms. */
export const LEASE = 1_500;

/** Creates a broker. */
export function open(address: string, options: Partial<KafkaBrokerOptions> = {}): Promise<KafkaBroker> {
  return createKafkaBroker({ system, address, lease: LEASE, ...options });
}

/** Runs work with the package's own client for operators. */
export async function administer<T>(address: string, work: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = new Admin({ clientId: "test", bootstrapBrokers: [address] });
  try {
    return await work(admin);
  } finally {
    await admin.close();
  }
}

/** Creates a topic as an operator, and waits until the node knows it. */
export async function createTopic(
  address: string,
  topic: string,
  { partitions = 1, settings = {} }: {
    readonly partitions?: number;
    readonly settings?: Record<string, string>;
  } = {},
): Promise<void> {
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
  await administer(
    address,
    (admin) => admin.createTopics({ topics: [topic], partitions, replicas: 1, configs }),
  );
  await until(() => administer(address, async (admin) => (await admin.listTopics()).includes(topic)), {
    despiteErrors: true,
  });
}

/** Operations on a resource. A name that ends with `*` stands for all names that begin so. */
export type Right = readonly [
  type: "TOPIC" | "GROUP",
  name: string,
  ...operations: (keyof typeof AclOperations)[],
];

/** Grants rights as an operator, and waits until the node knows them. */
export async function grant(address: string, user: string, rights: readonly Right[]): Promise<void> {
  const creations = rights.flatMap(([type, name, ...operations]) =>
    operations.map((operation) => ({
      resourceType: ResourceTypes[type],
      resourceName: name.replace(/\*$/, ""),
      resourcePatternType: name.endsWith("*") ? ResourcePatternTypes.PREFIXED : ResourcePatternTypes.LITERAL,
      principal: `User:${user}`,
      host: "*",
      operation: AclOperations[operation],
      permissionType: AclPermissionTypes.ALLOW,
    }))
  );
  await administer(address, async (admin) => {
    await admin.createAcls({ creations });
    await until(async () => (await admin.describeAcls({ filter: creations.at(-1)! })).length > 0, {
      despiteErrors: true,
    });
  });
}

/** Subscribes, and returns the list to which the messages are added. */
export async function collect(
  broker: Broker,
  topic: string,
  options: SubscribeOptions = {},
): Promise<Message[]> {
  const got: Message[] = [];
  await broker.subscribe(topic, ({ message }) => void got.push(message), options);
  return got;
}

/** Returns a logger, and the list to which its lines are added. */
export function logged(): { readonly lines: string[]; readonly log: Logger } {
  const lines: string[] = [];
  return { lines, log: lineLogger((line) => lines.push(line), { time: false }) };
}

/** The account that the brokers of a harness use. */
export interface Account {
  /** The address at which the operator needs no login. */
  readonly operator: string;
  /** Adds the login to `host:port`. */
  readonly urlOf: (address: string) => string;
}

/** Creates three brokers in a new namespace. */
export async function kafkaHarness(
  port: number,
  { attempts }: BrokerSettings,
  { operator, urlOf }: Account = { operator: `127.0.0.1:${port}`, urlOf: (address) => address },
): Promise<BrokerHarness> {
  const address = urlOf(`127.0.0.1:${port}`);
  const options = {
    namespace: `n${randomUUID().slice(0, 8)}`,
    retry: { attempts, backoff: 40, maxBackoff: 200 },
  };
  const [here, there, other] = [
    await open(address, options),
    await open(address, options),
    await open(address, options),
  ];
  let letters: DeadLetter[] = [];
  const started: BrokerProcess[] = [];
  const empty = (): Promise<void> =>
    administer(operator, async (admin) => {
      const topics = (await admin.listTopics()).filter((topic) => topic.includes(options.namespace));
      if (topics.length > 0) await admin.deleteTopics({ topics });
    });
  return {
    here,
    there,
    other,
    counts: false,
    minute: 2 * LEASE,
    tooLarge: 1_100_000,
    empty,
    async start() {
      // A client goes to the address that a node gives for itself.
      const link = await breakableLink(port, (data, proxy) => {
        const own = advertised(port);
        for (let at; (at = data.indexOf(own)) >= 0;) advertised(proxy).copy(data, at);
      });
      const broker = await open(urlOf(link.address), {
        ...options,
        system: { ...system, clock: { ...system.clock } },
      });
      started.push({ ...link, broker });
      return started.at(-1)!;
    },
    async advance(ms) {
      await new Promise((resolve) => setTimeout(resolve, ms));
      letters = await Array.fromAsync(here.deadLetters);
    },
    deadLetters: () => letters,
    async [Symbol.asyncDispose]() {
      for (const { thaw } of started) thaw();
      const brokers = [here, there, other, ...started.map(({ broker }) => broker)];
      await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
      for (const { kill } of started) kill();
      await empty();
    },
  };
}

/** Returns a host and a port as Kafka's responses have them. */
function advertised(port: number): Buffer {
  return Buffer.concat([Buffer.from("127.0.0.1"), Buffer.from([0, 0, port >> 8, port & 255])]);
}
