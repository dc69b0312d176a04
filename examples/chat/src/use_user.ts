import type { CallError } from "@muon/muon/browser";
import { useEffect, useState } from "react";
import { login } from "./clients.ts";
import { keepTrying } from "./keep_trying.ts";

const isLoggedOut = (error: unknown) => (error as CallError).status === "unauthenticated";
const allTabs = new BroadcastChannel("login");

/** Lets every tab ask again who is logged in, because the tabs share one cookie. */
export const checkLogin = () => allTabs.postMessage("check");

/** Leads to the login if a call has failed because its session has ended. */
export function checkLoginAfter(error: unknown) {
  if (isLoggedOut(error)) checkLogin();
}

/** Returns the user's name; `null` if nobody is logged in, and `undefined` until the server has said so. */
export function useUser() {
  const [user, setUser] = useState<string | null>();
  const [checks, setChecks] = useState(0);
  useEffect(() => {
    // A channel does not get its own messages, so this tab listens on a second one.
    const channel = new BroadcastChannel("login");
    channel.onmessage = () => setChecks((count) => count + 1);
    return () => channel.close();
  }, []);
  useEffect(() => {
    if (user !== null) return;
    // A tab on another port shares the cookie, but not the channel.
    const timer = setInterval(() => document.hidden || setChecks((count) => count + 1), 3000);
    return () => clearInterval(timer);
  }, [user]);
  useEffect(() =>
    keepTrying((signal) =>
      login.me(undefined, { signal }).then(setUser, (error) => {
        if (!isLoggedOut(error)) throw error;
        setUser(null);
      })
    ), [checks]);
  return user;
}
