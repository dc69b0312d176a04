/**
 * Describes in OpenAPI the responses of a method that succeeds.
 *
 * @module
 */

import type { EndpointDescription } from "../../../plugin.ts";
import { isBodiless } from "../../rest/empty_response.ts";
import type { Schema } from "../json_schema.ts";
import type { ExposedMethod } from "../../routing/routes.ts";
import { BINARY_SCHEMA } from "./openapi_request.ts";

const EMPTY_RESPONSE: Schema = { description: "Done" };
const REDIRECT_RESPONSE: Schema = {
  description: "A redirect",
  headers: { Location: { schema: { type: "string", format: "uri-reference" } } },
};

/** A method, and how it is called. */
export interface RespondingMethod {
  /** The method. */
  readonly method: ExposedMethod;
  /** The description that the method's service gives of it. */
  readonly described: EndpointDescription | undefined;
  /** The HTTP method of its route. */
  readonly verb: string;
  /** The schema of its output; `undefined` if it has no output. */
  readonly output: Schema | undefined;
}

/** Returns the responses by their status. */
export function successResponses(responding: RespondingMethod): Schema {
  const { method: { statuses = [], download }, verb } = responding;
  const successStatuses = statuses.length > 0 ? [...statuses] : defaultStatuses(responding);
  if (download !== undefined && verb === "GET" && successStatuses.includes(200)) successStatuses.push(206);
  return Object.fromEntries(successStatuses.map((status) => [status, responseWith(status, responding)]));
}

function defaultStatuses({ method: { streams, download }, described, output }: RespondingMethod): number[] {
  if (streams || download !== undefined) return [200];
  if (output === undefined) return [204];
  return Object.keys(output).length === 0 || described?.outputOptional === true ? [200, 204] : [200];
}

function responseWith(status: number, { method, output }: RespondingMethod): Schema {
  const { streams, download, serverSentEvents } = method;
  if (status === 304) return { description: "Not modified" };
  if (status >= 300) return REDIRECT_RESPONSE;
  if (isBodiless(status)) return EMPTY_RESPONSE;
  if (download !== undefined) {
    return {
      description: status === 206 ? "A range of the file" : "The file",
      content: { "*/*": { schema: BINARY_SCHEMA } },
    };
  }
  if (streams) {
    const itemMediaType = { schema: output ?? {} };
    if (serverSentEvents) {
      const description = "A stream, one value an event. The data of the last event is `[DONE]`, or an error";
      return { description, content: { "text/event-stream": itemMediaType } };
    }
    const content = { "application/x-ndjson": itemMediaType, "text/event-stream": itemMediaType };
    return { description: "A stream, one value a line or event", content };
  }
  return output === undefined
    ? EMPTY_RESPONSE
    : { description: "The output", content: { "application/json": { schema: output } } };
}
