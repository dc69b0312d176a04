/**
 * Serves exposed methods by their names: `POST /shop.orders/place`.
 *
 * @module
 */

import { MuonError } from "../../../mod.ts";
import { refuse } from "../../serving/rest.ts";
import type { GatewayHandler } from "../handler.ts";

/** Serves `/<service>/<method>`: with `POST`, and with `GET` if the method changes nothing. */
export const exposedMethods: GatewayHandler = ({ request, path, routes, call }) => {
  const [, service, member, rest] = path.split("/");
  if (service === undefined || member === undefined || rest !== undefined) return undefined;
  const method = routes.find(service, member);
  if (method === undefined) return undefined;
  const allowed = method.readOnly ? ["GET", "HEAD", "POST"] : ["POST"];
  if (allowed.includes(request.method)) return call(method);
  const error = new MuonError(
    "unimplemented",
    `${service} ${member} is called with ${allowed.join(" or ")}`,
    {
      id: "muon.api",
    },
  );
  return refuse(request, error, { status: 405, headers: { allow: allowed.join(", ") } });
};
