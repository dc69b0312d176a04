/** Changes a setting or a rule in SQLite when it is called. */
import { join } from "node:path";
import { z } from "zod";
import { type Context, createService, Method, Service, SILENT } from "../../mod.ts";
import { auth, configStore } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { serve, settings } from "../load.ts";

@Service("writer")
export class Writer {
  @Method({ input: z.number() })
  async setting(n: number, ctx: Context) {
    await ctx.use(configStore).update("bench", { n }, { author: "bench" });
  }

  @Method({ input: z.number() })
  async rule(priority: number, ctx: Context) {
    await ctx.use(auth).setRule({
      id: "a",
      scope: "",
      service: "*",
      endpoint: "*",
      access: "granted",
      priority,
    });
  }
}

const kv = `sqlite:${join(settings().directory, "kv.db")}`;
const service = createService({ ...inMemory(), transport: "ws", log: SILENT, settings: { kv } }).handle(
  Writer,
);
await service.start();
serve(service.address!);
