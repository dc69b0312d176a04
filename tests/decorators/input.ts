/**
 * `Input`: a method gets what its schema returns, its callers send what the schema accepts. Checked by `types_test.ts`,
 * never run.
 *
 * @module
 */

import * as v from "valibot";
import { z } from "zod";
import { Method } from "../../decorators/method.ts";
import { definitionOf } from "../../decorators/scan.ts";
import { Service } from "../../decorators/service.ts";
import { Subscribe } from "../../decorators/subscribe.ts";
import type { Caller, Context } from "../../runtime/base/model/context.ts";
import type { Input } from "../../runtime/base/schema/input.ts";
import type { LogFields } from "../../runtime/base/log/log.ts";
import { type Equal, is } from "./equal.ts";

const Plain = z.object({ name: z.string() });
const List = z.object({ limit: z.number().default(10), query: z.string().optional() });
const Since = z.object({ since: z.string().transform((text) => new Date(text)), n: z.coerce.number() });
const Whole = List.prefault({});
const Id = z.string().transform(Number);
const Flag = z.stringbool();
const Order = z.enum(["up", "down"]).default("up");
const Tags = z.array(z.string().default(""));
const Shape = z.discriminatedUnion("type", [
  z.object({ type: z.literal("circle"), radius: z.number().default(1) }),
  z.object({ type: z.literal("square"), side: z.number() }),
]);
const Valibot = v.object({
  n: v.optional(v.number(), 1),
  at: v.pipe(v.string(), v.transform((text) => new Date(text))),
});

@Service("inputs")
export class Inputs {
  @Method({ input: List, output: z.number() })
  list({ limit }: Input<typeof List>, _ctx: Context) {
    return limit;
  }

  @Method({ input: Since, output: z.date() })
  since({ since, n }: Input<typeof Since>) {
    return new Date(since.getTime() + n);
  }

  @Method({ input: Whole, output: z.number() })
  whole({ limit }: Input<typeof Whole>) {
    return limit;
  }

  @Method({ input: List.optional(), output: z.number() })
  optional(request?: Input<typeof List>) {
    return request?.limit ?? 0;
  }

  @Method({ input: List, output: z.number() })
  async *count({ limit }: Input<typeof List>) {
    for (let n = 0; n < limit; n++) yield n;
  }

  @Method({ input: List, output: z.number() })
  async sum(requests: AsyncIterable<Input<typeof List>>) {
    let sum = 0;
    for await (const { limit } of requests) sum += limit;
    return sum;
  }

  @Method({ input: Id, output: z.number() })
  id(id: Input<typeof Id>) {
    id += 1;
    return Math.max(id, 0);
  }

  @Method({ input: Flag, output: z.boolean() })
  flag(flag: Input<typeof Flag>) {
    return !flag;
  }

  @Method({ input: Order, output: z.number() })
  order(order: Input<typeof Order>): number {
    switch (order) {
      case "up":
        return 1;
      case "down":
        return -1;
    }
  }

  @Method({ input: Tags, output: z.string() })
  tags([first = "", ...others]: Input<typeof Tags>) {
    return others.concat(first).join();
  }

  @Method({ input: Shape, output: z.number() })
  area(shape: Input<typeof Shape>): number {
    switch (shape.type) {
      case "circle":
        return shape.radius;
      case "square":
        return shape.side;
    }
  }

  @Method({ input: Valibot, output: v.date() })
  valibot({ at, n }: Input<typeof Valibot>) {
    return new Date(at.getTime() + n);
  }

  /** A result that is made of the input shows callers no trace of it. */
  @Method({ input: List, output: List.extend({ id: z.string() }) })
  created(request: Input<typeof List>) {
    return { ...request, id: "1" };
  }

  @Method({ input: List, output: List })
  async same(request: Input<typeof List>) {
    return await Promise.resolve(request);
  }

  // @ts-expect-error: the parameter is optional, the schema is not
  @Method({ input: List, output: z.number() })
  wrongOptional(request: Input<typeof List> = { limit: 1 }) {
    return request.limit;
  }

  // @ts-expect-error: the input of another schema
  @Method({ input: Plain, output: z.number() })
  wrongSchema({ limit }: Input<typeof List>) {
    return limit;
  }

  // @ts-expect-error: callers could leave out what this schema asks for
  @Method({ input: z.object({ limit: z.number() }), output: z.number() })
  looserSchema({ limit }: Input<typeof List>) {
    return limit;
  }

  @Subscribe("listed", { everyNode: true, input: List })
  listed({ limit }: Input<typeof List>) {
    limit.toFixed();
  }
}

/** In a handler it is used like any value of the type that the schema returns. */
export function use(request: Input<typeof List>, parsed: z.infer<typeof List>) {
  const fields: LogFields = request;
  const record: Record<string, string | number | undefined> = request;
  const values = Object.values(request);
  is<Equal<typeof values, (string | number)[]>>();
  const to: z.infer<typeof List> = request;
  const from: Input<typeof List> = parsed;
  return [fields, record, to, from];
}

declare const mesh: Caller;

is<Equal<Input<typeof Plain>, { name: string }>>();

export async function calls(): Promise<void> {
  const inputs = mesh.client<Inputs>("inputs");
  const byDefinition = mesh.client(definitionOf(Inputs));
  is<Equal<typeof byDefinition, typeof inputs>>();
  is<Equal<Parameters<typeof inputs.list>[0], { limit?: number | undefined; query?: string | undefined }>>();

  await inputs.list({});
  await inputs.list({ limit: 1 }, { timeout: 1 });
  await inputs.since({ since: "2026-01-01", n: "1" });
  await inputs.whole();
  await inputs.whole({});
  await inputs.optional();
  for await (const n of inputs.count({})) n.toFixed();
  await inputs.sum(requests());
  await inputs.id("1");
  await inputs.flag("yes");
  await inputs.order("up");
  await inputs.tags(["a", undefined]);
  await inputs.area({ type: "circle" });
  await inputs.valibot({ at: "2026-01-01" });
  const created = await inputs.created({});
  is<Equal<keyof typeof created, "id" | "limit" | "query">>();
  const same = await inputs.same({});
  is<Equal<keyof typeof same, "limit" | "query">>();

  // @ts-expect-error: no input
  await inputs.list();
  // @ts-expect-error: another type
  await inputs.list({ limit: "1" });
  // @ts-expect-error: a field there is not
  await inputs.list({ limt: 1 });
  // @ts-expect-error: callers send a text
  await inputs.since({ since: new Date(), n: 1 });
  // @ts-expect-error: callers send a text
  await inputs.id(1);
  // @ts-expect-error: a field without a default
  await inputs.area({ type: "square" });
}

async function* requests() {
  yield {};
  yield { limit: 1 };
}
