/**
 * A service whose calls stay open, for tests of the limits that calls share.
 *
 * @module
 */

import * as z from "zod";
import * as muon from "../../mod.ts";
import { Method, Service } from "../../mod.ts";
import { realLimit } from "../../testing/conformance/real_time.ts";

/** What `flood` sends, again and again. */
export const FLOOD_ITEM = new Uint8Array(1_048_576);

/** What the service has seen, and what controls it. */
export class FeedState {
  /** The callers' addresses: one for each connection. */
  readonly peers = new Set<string>();
  /** Resolve it to let the calls of `hang` return. */
  readonly released = Promise.withResolvers<void>();
  /** Resolve it to let each stream send its second item. */
  readonly news = Promise.withResolvers<void>();
  /** Number of calls in `hang`, and the most that there ever were. */
  hanging = 0;
  mostHanging = 0;
}

/** Creates the service `feed`. */
export function createFeed(state: FeedState) {
  @Service("feed")
  class Feed {
    @Method({ http: "GET /feed", output: z.string() })
    async *feed(_: void, { signal, peer }: muon.Context) {
      state.peers.add(peer.address);
      const left = new Promise((resolve) => signal.addEventListener("abort", resolve));
      yield "welcome";
      await Promise.race([state.news.promise, left]);
      yield "news";
      await left;
    }

    /** It returns a stream, but its record does not say so. */
    @Method({ output: z.string() })
    undeclared(input: void, context: muon.Context) {
      return this.feed(input, context);
    }

    @Method({ output: z.instanceof(Uint8Array) })
    async *flood() {
      for (;;) yield FLOOD_ITEM;
    }

    /** It ignores its signal. */
    @Method({ output: z.string() })
    async hang() {
      state.mostHanging = Math.max(state.mostHanging, ++state.hanging);
      await state.released.promise;
      state.hanging--;
      return "released";
    }

    @Method({ http: "POST /publish" })
    publish() {
      state.news.resolve();
    }

    @Method({ http: "GET /ping", output: z.string() })
    ping() {
      return "pong";
    }
  }
  return new Feed();
}

/** Opens streams all at once, and returns when each has had its first item. */
export async function openStreams(
  count: number,
  open: () => AsyncIterable<unknown>,
): Promise<AsyncIterator<unknown>[]> {
  const streams = Array.from({ length: count }, () => open()[Symbol.asyncIterator]());
  await Promise.all(streams.map((stream) => stream.next()));
  return streams;
}

/**
 * Starts the service and a caller in this process.
 *
 * @param options `service`: further options of the service.
 */
export async function startFeed(
  transport: muon.MeshOptions["transport"],
  options: { readonly service?: muon.ServiceOptions } = {},
) {
  const shared = { registry: "memory", broker: "memory", log: muon.SILENT, transport } as const;
  const state = new FeedState();
  await using stack = new AsyncDisposableStack();
  const mesh = stack.use(
    await muon.connect({ ...shared, policy: { retries: 0, timeout: realLimit(120_000) } }),
  );
  const service = stack.use(muon.createService({ ...shared, stopTimeout: 1, ...options.service }));
  await service.handle(createFeed(state)).start();
  stack.defer(() => state.released.resolve());
  return Object.assign(stack.move(), {
    state,
    client: mesh.client(muon.definitionOf(createFeed(state).constructor)),
    call: (method: string) => mesh.call("feed", `Feed.${method}`, undefined),
  });
}
