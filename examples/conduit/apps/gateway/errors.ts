import { ErrorData } from "@conduit/shared";
import type { ErrorResponse, RouteError } from "@muon/muon/web";
import * as z from "zod";

/** What {@link realWorldError} does, for the OpenAPI document. */
export const realWorldErrors = {
  schema: z.object({ errors: z.record(z.string(), z.array(z.string())) }).meta({ id: "Errors" }),
  statuses: { invalid_argument: 422 },
};

/** Gives an error the form that RealWorld's clients expect: `{ "errors": { "email": ["is invalid"] } }`. */
export function realWorldError({ issues, type, data, status, detail, header }: RouteError): ErrorResponse {
  if (issues.length > 0) {
    return { status: 422, body: { errors: messagesByField(issues) } };
  }
  if (type !== undefined) {
    return errorAbout(ErrorData.parse(data).field, detail);
  }
  if (status !== "unauthenticated") return errorAbout("body", detail);
  return errorAbout("token", header("authorization") ? detail : "is missing");
}

function errorAbout(field: string, message: string): ErrorResponse {
  return { body: { errors: { [field]: [message] } } };
}

function messagesByField(issues: RouteError["issues"]): Record<string, string[]> {
  const messages = new Map<string, string[]>();
  for (const { path, message } of issues) {
    const field = path.split(".").at(-1)!;
    const earlier = messages.get(field) ?? [];
    messages.set(field, [...earlier, message]);
  }
  return Object.fromEntries(messages);
}
