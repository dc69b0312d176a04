/**
 * Signs the browser out. Its tabs share one cookie, but the server checks a stream only when it begins. So every tab
 * reloads, which ends its streams, drops its data and shows the sign-in.
 *
 * @module
 */

import { requestJson, useRequest } from "./asked.js";
import { ActionButton } from "./buttons.js";
import { html } from "./preact.js";

/** Connects the tabs of this dashboard. The name has the path, because a proxy may serve several dashboards. */
const signOuts = new BroadcastChannel(`muon sign-out ${location.pathname}`);
signOuts.addEventListener("message", () => location.reload());

async function signOut() {
  const { error } = await requestJson("./?sign_out", {});
  if (error !== undefined) return;
  signOuts.postMessage(null);
  location.reload();
}

/** The button that signs out, if the browser has signed in with the token. */
export function SignOutButton() {
  // Poll, so that a tab also learns of a cookie that has expired or was deleted.
  const { value: isSignedIn } = useRequest("-/signed-in");
  return isSignedIn && html`<${ActionButton} class="plain" action=${signOut}>Sign out<//>`;
}
