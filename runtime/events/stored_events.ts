/**
 * Reads the events that a broker keeps.
 *
 * @module
 */

import { brokersInsteadOf } from "../broker/abilities.ts";
import { type Broker, type Message, type StoredMessage, TOMBSTONE_HEADER } from "../broker/broker.ts";
import { uniqueIdOf } from "../broker/event_identity.ts";
import { brokerOf, onlyLooks } from "../broker/routes.ts";
import type { Codecs } from "../codec/codecs.ts";
import type { Topic } from "../model/context.ts";
import { checkTopicName, deliveryProblem } from "../model/definition.ts";
import { MuonError } from "../model/errors.ts";
import type { ReadOptions, RecordOptions, StoredEvent } from "../model/event.ts";
import { validateEvent } from "../model/schema/converted_json.ts";
import { type AnySchema, schemaProblem } from "../model/schema/schema.ts";
import { textOfBytes } from "../util/binary_text.ts";
import { warnOfNames } from "../util/unknown_options.ts";
import { withoutNull } from "../util/without_null.ts";
import { metadataOf, readEvent } from "./event_codec.ts";

/** What is read, and how. */
interface Reading {
  readonly broker: Broker;
  readonly codecs: Codecs;
  readonly name: string;
  readonly schema: AnySchema | undefined;
  readonly options: RecordOptions & { readonly until: number };
  /** Whether a person only looks, and gets each record. */
  readonly looks: boolean;
}

/** The event of a record, or what stands for it. */
type Content = { readonly event: unknown; readonly tombstone?: true; readonly raw?: true };

/**
 * Reads the events of a topic.
 *
 * @throws {TypeError} If the topic or an option is invalid.
 * @throws {MuonError} `unimplemented`, if the broker does not keep events; `data_loss`, if an event cannot be decoded
 * or does not fit the topic's schema.
 */
export function readEvents(
  topic: string | Topic,
  given: ReadOptions & RecordOptions,
  parts: Pick<Reading, "broker" | "codecs">,
): AsyncIterable<StoredEvent<never>> {
  warnOfNames(given, { names: ["from", "until", "follow", "signal", "tombstones", "raw"], of: "read" });
  const options = withoutNull(given);
  const name = typeof topic === "string" ? topic : topic?.name;
  checkTopicName(name);
  const broker = brokerOf(parts.broker, name);
  const { from, until = Infinity, tombstones, raw } = options;
  const problem = deliveryProblem({ from, tombstones, raw }) ??
    (typeof until === "number" && !Number.isNaN(until)
      ? undefined
      : "until must be a time in ms since the epoch") ??
    (typeof topic === "string" ? undefined : schemaProblem(topic, "schema"));
  if (problem !== undefined) throw new TypeError(`read "${name}": ${problem}`);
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
    codecs: parts.codecs,
    name,
    schema,
    options: { until, tombstones, raw },
    looks: onlyLooks(options),
  });
}

async function* decodeAll(
  stored: AsyncIterable<StoredMessage>,
  { broker, codecs, name, schema, options: { until, tombstones, raw }, looks }: Reading,
): AsyncGenerator<StoredEvent<never>, void> {
  for await (const { position, time, message } of stored) {
    if (time >= until) {
      if (broker.can.partitioned) continue;
      return;
    }
    const { id, key, header } = message;
    let content: Content;
    try {
      const again = (): unknown => readEvent(message, codecs, { input: schema, tombstones, raw });
      let event = again();
      const isDeletion = tombstones && event === null;
      if (schema !== undefined && !isDeletion) {
        event = await validateEvent(schema, { value: event, again }, `event on ${name}`);
      }
      content = { event };
    } catch (cause) {
      if (!looks) {
        throw new MuonError(
          "data_loss",
          `Cannot read the event ${id} at position ${position} of "${name}": ${
            MuonError.from(cause).detail
          }. ` +
            `To skip it, read from { after: "${position}" }`,
          { id: "muon.client", cause },
        );
      }
      content = undecoded(message);
    }
    const uniqueId = uniqueIdOf(name, message);
    yield { position, time, id, uniqueId, key, metadata: metadataOf(header), ...content as { event: never } };
  }
}

/** Returns what a person sees of a record that is no event: `null` for a tombstone, and otherwise the body as text. */
function undecoded({ header, body }: Message): Content {
  return body.length === 0 && TOMBSTONE_HEADER in header
    ? { event: null, tombstone: true }
    : { event: textOfBytes(body), raw: true };
}
