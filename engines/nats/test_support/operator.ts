/**
 * A client of NATS that is not muon.
 *
 * @module
 */
import { jetstream, type JetStreamClient, type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";

/** Another team's connection. */
export interface Operator extends AsyncDisposable {
  /** The connection. */
  readonly nats: NatsConnection;
  /** Publishes to streams. */
  readonly client: JetStreamClient;
  /** Creates streams and consumers. */
  readonly manager: JetStreamManager;
}

/** Connects to the server at `host:port`. */
export async function operatorOf(address: string): Promise<Operator> {
  const nats = await connect({ servers: address });
  const manager = await jetstreamManager(nats);
  return { nats, client: jetstream(nats), manager, [Symbol.asyncDispose]: () => nats.close() };
}
