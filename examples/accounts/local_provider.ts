// An OpenID provider for development. It asks nothing, and signs everybody in as Grace.
import process from "node:process";
import { Events, OAuth2Server } from "oauth2-mock-server";

const GRACE = { sub: "grace", name: "Grace", email: "grace@example.com", email_verified: true };
const { origin, hostname, port } = new URL(process.env.OIDC_ISSUER!);

const server = new OAuth2Server();
await server.issuer.keys.generate("RS256");
server.service.on(Events.BeforeTokenSigning, ({ payload }) => Object.assign(payload, GRACE));
server.service.on(Events.BeforeUserinfo, (response) => response.body = GRACE);
await server.start(Number(port), hostname);
server.issuer.url = origin;
console.log(`The provider listens on ${origin}`);
