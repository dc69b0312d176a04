/**
 * Reads the events that a broker has stored.
 *
 * @module
 */

import { brokersInsteadOf, uniqueIdOf } from "../../broker/rules.ts";
import { type Broker, type Message, type StoredMessage, TOMBSTONE_HEADER } from "../../broker/broker.ts";
import { noBrokerError } from "../../broker/no_broker.ts";
import { brokerOf } from "../../broker/routes.ts";
import type { Codecs } from "../../codec/codecs.ts";
import type { Topic } from "../../base/model/context.ts";
import { checkTopicName, deliveryProblem } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { NO_BROKER, type ReadOptions, type RecordOptions, type StoredEvent } from "../../base/model/event.ts";
import { validateEvent } from "../../base/schema/converted_json.ts";
import { type AnySchema, schemaProblem } from "../../base/schema/schema.ts";
import { textOfBytes } from "../../base/util/binary_text.ts";
import { checkOptionNames } from "../../base/util/unknown_options.ts";
import { withoutNull } from "../../base/util/without_null.ts";
import { metadataOf, readEvent } from "./event_codec.ts";

/** The topic, the options and the dependencies of one read. */
interface ReadContext {
  readonly broker: Broker;
  readonly codecs: Codecs;
  readonly name: string;
  readonly schema: AnySchema | undefined;
  readonly options: RecordOptions & { readonly until: number };
  /**
   * Whether the read only inspects the topic for a person. Such a read also returns records that cannot be decoded,
   * instead of failing.
   */
  readonly isInspection: boolean;
}

/** The decoded event of a record, or a substitute if the record is a tombstone or cannot be decoded. */
type RecordContent = { readonly event: unknown; readonly tombstone?: true; readonly raw?: true };

/**
 * Reads the events of a topic.
 *
 * @throws {TypeError} If the topic or an option is invalid.
 * @throws {MuonError} `unimplemented`, if the broker does not store events; `data_loss`, if an event cannot be decoded
 *   or does not match the topic's schema.
 */
export function readEvents(
  topic: string | Topic,
  rawOptions: ReadOptions & RecordOptions,
  dependencies: Pick<ReadContext, "broker" | "codecs">,
): AsyncIterable<StoredEvent<never>> {
  // Only muon's tools pass `inspectOnly`, so the error for an unknown option does not offer it.
  if (!rawOptions.inspectOnly) {
    checkOptionNames(rawOptions as Omit<typeof rawOptions, "inspectOnly">, {
      names: ["from", "until", "follow", "signal", "tombstones", "raw"],
      of: "read",
    });
  }
  const options = withoutNull(rawOptions);
  const name = typeof topic === "string" ? topic : topic?.name;
  checkTopicName(name);
  const broker = brokerOf(dependencies.broker, name);
  const { from, until = Infinity, tombstones, raw } = options;
  const problem = deliveryProblem({ from, tombstones, raw }) ??
    (typeof until === "number" && !Number.isNaN(until)
      ? undefined
      : "until must be a time in ms since the epoch") ??
    (typeof topic === "string" ? undefined : schemaProblem(topic, "schema"));
  if (problem !== undefined) throw new TypeError(`read "${name}": ${problem}`);
  if (broker.name === NO_BROKER) throw noBrokerError(`Reading "${name}"`);
  if (broker.read === undefined || broker.can?.replay !== true) {
    throw new MuonError(
      "unimplemented",
      `Cannot read "${name}": the ${broker.name} broker does not keep events${
        brokersInsteadOf(broker, "replay")
      }`,
      { id: "muon.client", notProcessed: true },
    );
  }
  const schema = typeof topic === "string" ? undefined : topic.schema;
  return decodeAll(broker.read(name, options), {
    broker,
    codecs: dependencies.codecs,
    name,
    schema,
    options: { until, tombstones, raw },
    isInspection: options.inspectOnly === true,
  });
}

async function* decodeAll(
  stored: AsyncIterable<StoredMessage>,
  { broker, codecs, name, schema, options: { until, tombstones, raw }, isInspection }: ReadContext,
): AsyncGenerator<StoredEvent<never>, void> {
  for await (const { position, time, message } of stored) {
    if (time >= until) {
      if (broker.can.partitioned) continue;
      return;
    }
    const { id, key, header } = message;
    let content: RecordContent;
    try {
      const decode = (): unknown => readEvent(message, codecs, { input: schema, tombstones, raw });
      let event = decode();
      const isDeletion = tombstones && event === null;
      if (schema !== undefined && !isDeletion) {
        event = await validateEvent(schema, { value: event, again: decode }, { what: `event on ${name}` });
      }
      content = { event };
    } catch (cause) {
      if (!isInspection) {
        throw new MuonError(
          "data_loss",
          `Cannot read the event ${id} at position ${position} of "${name}": ${
            MuonError.from(cause).detail
          }. ` +
            `To skip it, read from { after: "${position}" }`,
          { id: "muon.client", cause },
        );
      }
      content = fallbackContentOf(message);
    }
    const uniqueId = uniqueIdOf(name, message);
    yield { position, time, id, uniqueId, key, metadata: metadataOf(header), ...content as { event: never } };
  }
}

/**
 * Returns what an inspection shows for a record that cannot be decoded as an event: `null` for a tombstone, and
 * otherwise the body as text.
 */
function fallbackContentOf({ header, body }: Message): RecordContent {
  return body.length === 0 && TOMBSTONE_HEADER in header
    ? { event: null, tombstone: true }
    : { event: textOfBytes(body), raw: true };
}
