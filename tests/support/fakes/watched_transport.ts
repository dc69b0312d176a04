/**
 * Records what the calls of a transport send and get.
 *
 * @module
 */

import type { Transport } from "../../../runtime/transport/transport.ts";

/** A call on the wire. Streams have no bytes here. */
export interface WatchedCall {
  readonly contentType: string;
  readonly input?: Uint8Array;
  output?: Uint8Array | undefined;
}

/** Returns the transport with the list of its calls, except those of `Debug`. Its connections keep all their members. */
export function watched(
  transport: Transport,
): { readonly transport: Transport; readonly calls: WatchedCall[] } {
  const calls: WatchedCall[] = [];
  const dial: Transport["dial"] = async (node, options) => {
    const connection = await transport.dial(node, options);
    const [unary, open] = [connection.unary.bind(connection), connection.open.bind(connection)];
    connection.unary = (head, input, sink) => {
      const call: WatchedCall = { contentType: head.contentType, input: input.slice() };
      if (!head.endpoint.startsWith("Debug.")) calls.push(call);
      const reply = sink.reply.bind(sink);
      sink.reply = (output, ...rest) => {
        call.output = output && new Uint8Array(output);
        reply(output, ...rest);
      };
      return unary(head, input, sink);
    };
    connection.open = (head, signal) => {
      calls.push({ contentType: head.contentType });
      return open(head, signal);
    };
    return connection;
  };
  return { transport: { ...transport, dial }, calls };
}
