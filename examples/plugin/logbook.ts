/** The outline of a broker plugin. To run it, replace `connect` with the client of your server. */
import { createBroker, definePlugin, type Message, type QueueDriver } from "@muon/muon/plugin";

// The server's own client
interface Job {
  readonly id: string;
  readonly message: Message;
  readonly deliveries: number;
  ack(): Promise<void>;
  touch(): Promise<void>;
  requeue(delay: number): Promise<void>;
  bury(reason: string): Promise<void>;
}
interface Client {
  send(topic: string, message: Message): Promise<void>;
  open(topic: string, group: string | undefined): Promise<{
    fetch(count: number, signal: AbortSignal): Promise<Job[]>;
    close(): Promise<void>;
  }>;
  close(): Promise<void>;
}
declare function connect(address: string | undefined): Promise<Client>;

const can = { durable: true, ack: true, replay: false, ordered: false, delay: true, wildcard: false };

function driverOf(client: Client, address: string | undefined): QueueDriver {
  return {
    name: "logbook",
    can,
    address,
    publish: (topic, message) => client.send(topic, message).then(() => 1),
    async join(topic, { queue }) {
      const group = await client.open(topic, queue);
      const reserve = (job: Job) => ({
        job,
        topic,
        message: job.message,
        attempt: job.deliveries,
        position: job.id,
        done: () => job.ack(),
        retry: (delay: number) => job.requeue(delay),
        release: () => job.requeue(0),
        giveUp: (reason: string) => job.bury(reason),
      });
      return {
        take: async (count, signal) => (await group.fetch(count, signal)).map(reserve),
        async renew(held: readonly ReturnType<typeof reserve>[]) {
          await Promise.all(held.map(({ job }) => job.touch()));
        },
        leave: () => group.close(),
      };
    },
    [Symbol.asyncDispose]: () => client.close(),
  };
}

export default definePlugin({
  kind: "broker",
  name: "logbook",
  can,
  create: async (context) => createBroker(driverOf(await connect(context.address), context.address), context),
});
