import process from "node:process";
import { DatabaseSync } from "node:sqlite";
import { betterAuth } from "better-auth";
import { admin, bearer, genericOAuth } from "better-auth/plugins";
import { queueMail } from "./mail.ts";

const { ACCOUNTS_DB = "accounts.db", OIDC_ISSUER, OIDC_CLIENT_SECRET } = process.env;
const company = {
  providerId: "company",
  discoveryUrl: `${OIDC_ISSUER}/.well-known/openid-configuration`,
  clientId: "notes",
  clientSecret: OIDC_CLIENT_SECRET,
  scopes: ["openid", "email", "profile"],
};

// Better Auth reads BETTER_AUTH_URL and BETTER_AUTH_SECRET itself.
export const auth = betterAuth({
  database: new DatabaseSync(ACCOUNTS_DB, { timeout: 5_000 }),
  emailAndPassword: {
    enabled: true,
    requireEmailVerification: true,
    revokeSessionsOnPasswordReset: true,
    sendResetPassword: ({ user, url }) => queueMail(user.email, "Reset your password", url),
  },
  emailVerification: {
    sendVerificationEmail: ({ user, url }) => queueMail(user.email, "Confirm your address", url),
  },
  plugins: [
    bearer({ requireSignature: true }),
    admin(),
    genericOAuth({ config: OIDC_ISSUER === undefined ? [] : [company] }),
  ],
  rateLimit: { storage: "database" }, // All replicas count together.
  telemetry: { enabled: false },
});
