/** The types of events with `tombstones` and `raw`. */
import * as z from "zod";
import { Subscribe } from "../../decorators/subscribe.ts";
import { topic } from "../../decorators/topic.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { Service } from "../../runtime/service/service.ts";

const input = z.string();
const names = topic("names", input);

export class Feed {
  @Subscribe(names, { everyNode: true, tombstones: true })
  @Subscribe("other", { everyNode: true, input, tombstones: true })
  changed(_name: string | null): void {}

  @Subscribe("bytes", { everyNode: true, raw: true })
  bytes(_body: Uint8Array): void {}

  // @ts-expect-error The handler must expect null.
  @Subscribe(names, { everyNode: true, tombstones: true })
  forgetsNull(_name: string): void {}

  // @ts-expect-error Without raw, the event is unknown.
  @Subscribe("bytes", { everyNode: true })
  forgetsRaw(_body: Uint8Array): void {}
}

export async function read(ctx: Context, service: Service): Promise<void> {
  for await (const { event } of ctx.read(names)) event.trim();
  // @ts-expect-error The event may be null.
  for await (const { event } of ctx.read(names, { tombstones: true })) event.trim();
  service.subscribe("bytes", (body) => body.byteLength, { everyNode: true, raw: true })
    // @ts-expect-error The event may be null.
    .subscribe(names, (name) => name.trim(), { everyNode: true, tombstones: true });
}
