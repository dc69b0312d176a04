/**
 * Services and clients in a project without `strictNullChecks`, as NestJS's template has it. Checked by `types_test.ts`,
 * never run.
 *
 * @module
 */

import { z } from "zod";
import { Method } from "../../decorators/method.ts";
import { Service } from "../../decorators/service.ts";
import type { Caller, Context } from "../../runtime/base/model/context.ts";
import type { Input } from "../../runtime/base/schema/input.ts";

const To = z.object({ to: z.number() });
const N = z.object({ n: z.number() });
const Defaults = z.object({ to: z.number().default(1), at: z.string().transform(Number) });

@Service("counter")
export class Counter {
  @Method({ input: To, output: N })
  once({ to }: { to: number }) {
    return { n: to };
  }

  @Method({ input: To, output: N })
  async *count({ to }: { to: number }) {
    for (let n = 1; n <= to; n++) yield { n };
  }

  @Method({ input: To, output: N, kind: "server" })
  async *declared({ to }: { to: number }, _ctx: Context) {
    yield { n: to };
  }

  @Method({ input: N, output: N, kind: "client" })
  async sum(items: AsyncIterable<{ n: number }>) {
    let sum = 0;
    for await (const { n } of items) sum += n;
    return { n: sum };
  }

  @Method({ input: N, output: N })
  async *doubled(items: AsyncIterable<{ n: number }>) {
    for await (const { n } of items) yield { n: n * 2 };
  }

  @Method({ output: N })
  none(_: void, _ctx: Context) {
    return { n: 0 };
  }

  @Method()
  nothing() {}

  @Method({ input: To.optional(), output: N })
  optional(input?: { to: number }) {
    return { n: input?.to ?? 0 };
  }

  @Method({ input: Defaults, output: N })
  defaults({ to, at }: Input<typeof Defaults>) {
    return { n: to + at };
  }

  // @ts-expect-error: another input than the schema's
  @Method({ input: To, output: N })
  wrong(_: { from: number }) {
    return { n: 0 };
  }

  // @ts-expect-error: the schema drops a field
  @Method({ input: To, output: N })
  async *more({ to }: { to: number }) {
    yield { n: to, more: true };
  }

  // @ts-expect-error: a stream is no single answer
  @Method({ input: To, output: N, kind: "unary" })
  async *kind({ to }: { to: number }) {
    yield { n: to };
  }
}

declare const mesh: Caller;

export async function calls(): Promise<void> {
  const counter = mesh.client<Counter>("counter", { version: "^1" });
  for await (const { n } of counter.count({ to: 3 })) n.toFixed();
  (await counter.once({ to: 3 })).n.toFixed();
  await counter.none();
  await counter.nothing();
  await counter.optional();
  await counter.defaults({ at: "1" });
  // @ts-expect-error: callers send a text
  await counter.defaults({ at: 1 });
  // @ts-expect-error: no input
  await counter.once();
}
