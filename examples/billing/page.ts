import { CallError, createClient } from "@muon/muon/browser";
import type { Accounts } from "./accounts.ts";
import type { Billing } from "./billing.ts";

const accounts = createClient<Accounts>("accounts", { url: "/", routes: true });
const billing = createClient<Billing>("billing", { url: "/", routes: true });
const element = (id: string) => document.getElementById(id) as HTMLInputElement;

const TEXTS = {
  trial: "Your trial ends on",
  active: "You have paid until",
  past_due: "Your card was declined. We will try again on",
  canceled: "Your subscription is canceled.",
  ended: "Your subscription has ended.",
};

function show(text: string, controls: string[]): void {
  element("state").textContent = text;
  for (const id of ["login", "start", "cancel", "logOut"]) {
    element(id).hidden = !controls.includes(id);
  }
}

async function refresh(): Promise<void> {
  try {
    const view = await billing.get();
    if (view === null) show("You have no subscription.", ["start", "logOut"]);
    else if (view.until === null) show(TEXTS[view.state], ["logOut"]);
    else show(`${TEXTS[view.state]} ${view.until.toLocaleString()}.`, ["cancel", "logOut"]);
  } catch (error) {
    if (error instanceof CallError && error.status === "unauthenticated") {
      show("Please log in.", ["login"]);
    } else show("The server does not respond.", []);
  }
}

async function act(event: Event, call: Promise<unknown>): Promise<void> {
  event.preventDefault();
  element("error").textContent = await call.then(() => "", (error: CallError) => error.detail);
  await refresh();
}

element("login").onsubmit = (event) => {
  const login = { mail: element("mail").value, password: element("password").value };
  element("password").value = "";
  return act(event, event.submitter?.id === "signUp" ? accounts.signUp(login) : accounts.logIn(login));
};
element("start").onsubmit = (event) => act(event, billing.start({ card: element("card").value }));
element("cancel").onclick = (event) => act(event, billing.cancel());
element("logOut").onclick = (event) => act(event, accounts.logOut());

// The workflow changes the subscription while the page is open.
setInterval(() => element("login").hidden && refresh(), 1_000);
refresh();
