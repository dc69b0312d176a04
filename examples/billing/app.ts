import { createService, type ServiceOptions } from "@muon/muon";
import { serviceToken } from "@muon/muon/os";
import { Accounts } from "./accounts.ts";
import { Billing } from "./billing.ts";
import { Hooks } from "./hooks.ts";
import { Mailer } from "./mailer.ts";
import { Payments } from "./payments.ts";

/** All five services in one process. Their calls to each other have the scope `internal`. */
export function createApp(options: ServiceOptions = {}) {
  const callInterceptors = [
    serviceToken("billing", { scopes: ["internal"], to: ["accounts", "billing", "payments"] }),
  ];
  return createService({ ...options, callInterceptors })
    .handle(Accounts).handle(Billing).handle(Payments).handle(Mailer).handle(Hooks);
}
