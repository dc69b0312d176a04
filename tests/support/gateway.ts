/**
 * A gateway for tests whose subject is not its site.
 *
 * @module
 */

import { type Gateway, type GatewayOptions, openGateway } from "../../web/gateway/gateway.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";

/** Creates a gateway. Without `web` and `handlers`, it serves the methods, OpenAPI and the typed client under any name. */
export function testGateway(
  options: Omit<GatewayOptions, "web"> & Partial<GatewayOptions>,
): Promise<Gateway> {
  const {
    web = defineWeb({ hosts: ["*"], handlers: options.handlers ? [] : [openApiDocument, typedCalls] }),
  } = options;
  return openGateway({ ...options, web }, {});
}
