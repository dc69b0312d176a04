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
  serviceFlags: ["server_address", "server_advertise", "insecure"],
  details: "With the http broker, publishers on other machines need an address to send to: --server_address.",
  needs: "mesh",
  changes: ({ queue }) => queue !== undefined,
  async run(io, line) {
    const [topic, unexpectedWord] = line.words;
    if (topic === undefined) {
      throw wrongUse("Which topic? Write it after subscribe", "muon get SERVICE shows topics");
    }
    if (unexpectedWord !== undefined) {
      throw wrongUse(`subscribe takes one topic, but also got ${unexpectedWord}`, "muon help subscribe");
    }
    const { queue, first: maxEventCount = Infinity } = line.flags;
    if (!(maxEventCount >= 1)) {
      throw wrongUse(`--first must be at least 1: current value is ${maxEventCount}`, "muon help subscribe");
    }
    const endResolvers = Promise.withResolvers<void>();
    const service = await line.service({
      name: "muon.subscriber",
      registry: withoutOwnRecord(await line.registry()),
      ops: false,
    });
    let eventCount = 0;
    const printEvent = (event: unknown, { eventId: id, eventKey: key, endpoint }: Context) => {
      if (eventCount >= maxEventCount) return;
      io.out(
        io.json
          ? `${jsonLine({ id, topic: endpoint, ...key !== undefined && { key }, event })}\n`
          : `${sanitize(endpoint)} ${jsonLine(event)}\n`,
      );
      if (++eventCount >= maxEventCount) endResolvers.resolve();
    };
    await checked(async () => {
      service.subscribe(topic, printEvent, { tombstones: true, ...queue !== undefined && { queue } });
      io.signal.throwIfAborted();
      await service.start();
    }, "muon help subscribe");
    if (io.terminal && !io.json) {
      io.err(`${styleOf(io).dim(`Waiting for ${sanitize(topic)}. Ctrl-C ends.`)}\n`);
    }
    await Promise.race([endResolvers.promise, untilInterrupted(io)]);
    return 0;
  },
});
