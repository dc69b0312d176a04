/**
 * Declared errors, for handlers and for callers. Checked by `types_test.ts`, never run.
 *
 * @module
 */

import { z } from "zod";
import { Method } from "../../decorators/method.ts";
import { Service } from "../../decorators/service.ts";
import type { Client, UnaryCall } from "../../runtime/base/model/call.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { isDeclared, safe, type Throws } from "../../runtime/base/model/declared_errors.ts";
import { type Equal, is } from "./equal.ts";

const errors = {
  Taken: { status: "already_exists", data: z.object({ seat: z.string(), tries: z.number().default(1) }) },
  Closed: { status: "failed_precondition" },
} as const;
const others = { Gone: { status: "not_found" } } as const;

@Service("seats")
export class Seats {
  @Method({ input: z.string(), output: z.number(), errors })
  hold(seat: string, ctx: Context & Throws<typeof errors>): number {
    if (seat === "a") throw ctx.error("Taken", { seat });
    if (seat === "b") throw ctx.error("Closed");
    // @ts-expect-error: not declared
    if (seat === "c") throw ctx.error("Gone");
    // @ts-expect-error: other data
    if (seat === "d") throw ctx.error("Taken", { seat: 1 });
    // @ts-expect-error: no data
    if (seat === "e") throw ctx.error("Taken");
    return 1;
  }

  @Method({ output: z.number(), errors: others })
  async *watch(_: void, _ctx: Context & Throws<typeof others>): AsyncGenerator<number> {
    yield 1;
  }

  @Method({ output: z.number() })
  plain(_: void, _ctx: Context): number {
    return 1;
  }

  // @ts-expect-error: callers would not know the errors
  @Method({ errors })
  untyped(_: void, _ctx: Context): void {}

  // @ts-expect-error: the option is missing
  @Method()
  undeclared(_: void, _ctx: Context & Throws<typeof errors>): void {}

  // @ts-expect-error: other errors
  @Method({ errors: others })
  different(_: void, _ctx: Context & Throws<typeof errors>): void {}

  // @ts-expect-error: the output is still checked
  @Method({ output: z.string(), errors })
  wrongOutput(_: void, _ctx: Context & Throws<typeof errors>): number {
    return 1;
  }

  // @ts-expect-error: the status of a failure
  @Method({ errors: { Down: { status: "unavailable" } } })
  failure(): void {}
}

export async function calls(seats: Client<Seats>, thrown: unknown): Promise<void> {
  is<Equal<ReturnType<typeof seats.plain>, UnaryCall<number>>>();
  const { output, error } = await safe(seats.hold("a"));
  if (error === undefined) is<Equal<typeof output, number>>();
  else if (error.type === "Taken") is<Equal<typeof error.data, { seat: string; tries: number }>>();
  else is<Equal<typeof error.type, "Closed">>();
  // @ts-expect-error: not one of this method
  if (error?.type === "Gone") return;

  const plain = await safe(seats.plain());
  is<Equal<typeof plain.error, undefined>>();

  if (isDeclared(thrown, seats.hold, "Taken")) is<Equal<typeof thrown.data.seat, string>>();
  if (isDeclared(thrown, seats.watch, "Gone")) thrown.status.toUpperCase();
  // @ts-expect-error: not one of this method
  isDeclared(thrown, seats.hold, "Gone");
  // @ts-expect-error: it declares none
  isDeclared(thrown, seats.plain, "Gone");
}
