/**
 * The service `shop` with muon. `SHOP_HOST` is the number of its host, and `SHOP_DELAY` how long `get` and `put` take, in ms.
 *
 * @module
 */

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { type Context, createService, Method, Service } from "../../../../mod.ts";
import type { Items } from "../caller.ts";

const [host, delay] = [Number(process.env.SHOP_HOST), Number(process.env.SHOP_DELAY)];

const BYTES = z.instanceof(Uint8Array);
const ITEMS = z.object({ count: z.number(), bytes: z.number(), pause: z.number().optional() });

/** The service. */
@Service("shop")
export class ShopService {
  @Method({ idempotent: true, output: z.number() })
  async get(): Promise<number> {
    if (delay > 0) await sleep(delay);
    return host;
  }

  @Method({ output: z.number() })
  put(): Promise<number> {
    return this.get();
  }

  @Method({ idempotent: true, input: z.number(), output: BYTES })
  download(bytes: number): Uint8Array<ArrayBuffer> {
    return new Uint8Array(bytes);
  }

  @Method({ input: ITEMS, output: BYTES })
  async *items({ count, bytes, pause }: Items, { signal }: Context): AsyncGenerator<Uint8Array<ArrayBuffer>> {
    try {
      for (let sent = 0; sent < count; sent++) {
        yield new Uint8Array(bytes);
        if (pause !== undefined) await sleep(pause, undefined, { signal });
      }
    } finally {
      console.log(`the stream ended at ${Date.now()}.`);
    }
  }
}

await createService({ afterStart: () => console.log(`up at ${Date.now()}.`) }).handle(ShopService).run();
