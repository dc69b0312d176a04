/** `muon subscribe` */
import type { Context } from "../../../mod.ts";
import { checked, defineCommand, untilInterrupted, wrongUse } from "../command.ts";
import { withoutOwnRecord } from "../own_record.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Prints the events of a topic as they come",
  usage: "TOPIC",
  words: ["topic"],
  examples: ["subscribe order.placed", "subscribe order.placed --first 1 --json"],
  flags: {
    queue: { type: "string", help: "Take events from this queue, instead of a copy of each" },
    first: { type: "number", help: "End after so many events" },
  },
  serviceFlags: ["server_address", "server_advertise", "insecure", "allow_public_peers"],
  details: "With the http broker, publishers on other machines need an address to send to: --server_address.",
  needs: "mesh",
  changes: ({ queue }) => queue !== undefined,
  async run(io, commandLine) {
    const [topic, unexpectedArgument] = commandLine.words;
    if (topic === undefined) {
      throw wrongUse("Which topic? Write it after subscribe", "muon get SERVICE shows topics");
    }
    if (unexpectedArgument !== undefined) {
      throw wrongUse(`subscribe takes one topic, but also got ${unexpectedArgument}`, "muon help subscribe");
    }
    const { queue, first: maxEventCount = Infinity } = commandLine.flags;
    if (!(maxEventCount >= 1)) {
      throw wrongUse(`--first must be at least 1: current value is ${maxEventCount}`, "muon help subscribe");
    }
    const limitReachedResolvers = Promise.withResolvers<void>();
    const service = await commandLine.service({
      name: "muon.subscriber",
      registry: withoutOwnRecord(await commandLine.registry()),
      ops: false,
    });
    let eventCount = 0;
    const printEvent = (event: unknown, { eventId, eventKey, endpoint: eventTopic }: Context) => {
      if (eventCount >= maxEventCount) return;
      io.out(
        io.json
          ? `${
            jsonLine({
              id: eventId,
              topic: eventTopic,
              ...eventKey !== undefined && { key: eventKey },
              event,
            })
          }\n`
          : `${sanitize(eventTopic)} ${jsonLine(event)}\n`,
      );
      if (++eventCount >= maxEventCount) limitReachedResolvers.resolve();
    };
    await checked(async () => {
      const receivers = queue === undefined
        ? { everyNode: true }
        : { queue, sharedQueue: true, durable: false };
      service.subscribe(topic, printEvent, { tombstones: true, ...receivers });
      io.signal.throwIfAborted();
      await service.start();
    }, "muon help subscribe");
    if (io.terminal && !io.json) {
      io.err(`${styleOf(io).dim(`Waiting for ${sanitize(topic)}. Ctrl-C ends.`)}\n`);
    }
    await Promise.race([limitReachedResolvers.promise, untilInterrupted(io)]);
    return 0;
  },
});
