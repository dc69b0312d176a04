/**
 * The auth provider `jwks:URL`, for an issuer that publishes its keys and no OpenID metadata.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { createOidcProvider } from "../oidc.ts";

export default definePlugin({
  kind: "auth",
  name: "jwks",
  create: (context) => createOidcProvider(context, { isKeySet: true }),
});
