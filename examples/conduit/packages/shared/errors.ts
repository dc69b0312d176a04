import type { Context, Throws } from "@muon/muon";
import * as z from "zod";

/** Names what an error is about, such as `article` or `email`. */
export const ErrorData = z.object({ field: z.string() });

/** The errors that callers can handle by their type. */
export const errors = {
  NotFound: { status: "not_found", message: "not found", data: ErrorData },
  Forbidden: { status: "permission_denied", message: "forbidden", data: ErrorData },
  Taken: { status: "already_exists", message: "has already been taken", data: ErrorData },
  Invalid: { status: "unauthenticated", message: "invalid", data: ErrorData },
} as const;

/** The context of a method. Typed clients know the errors from this type. */
export type CallContext = Context & Throws<typeof errors>;
