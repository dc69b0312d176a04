// errors.ts
import * as z from "zod";

export const bookErrors = {
  NoBook: { status: "not_found", message: "We do not have this book", data: z.object({ book: z.string() }) },
  Taken: { status: "already_exists", message: "Another order has this book" },
} as const;

export const orderErrors = {
  NoOrder: { status: "not_found", message: "You have no such order" },
  NotPayable: { status: "failed_precondition", message: "This order does not wait for a payment" },
} as const;
