import type { CallError } from "@muon/muon/browser";
import { useEffect, useState } from "react";
import { checkLoginAfter } from "./use_user.ts";

/** Says in a user's words why a call has failed. */
export function problemOf({ status, issues, detail }: CallError) {
  if (status === "unavailable" || status === "deadline_exceeded") return "The server cannot be reached";
  if (status === "unauthenticated") return "You are not logged in";
  return issues?.[0]?.message ?? detail;
}

/** Runs the call of a button. After a success, the button stays busy until the call's effect removes it. */
export function useAction() {
  const [state, setState] = useState({ isBusy: false, problem: "" });
  // A problem is about the user's last action, so it ends with the next one. A double click is one action.
  useEffect(() => {
    if (state.problem === "") return;
    const clear = ({ detail }: { detail?: number } & Event) => {
      if (!detail || detail < 2) setState((old) => ({ ...old, problem: "" }));
    };
    const shown = new AbortController();
    for (const type of ["input", "click"]) addEventListener(type, clear, { signal: shown.signal });
    return () => shown.abort();
  }, [state.problem]);
  function run(call: Promise<unknown>) {
    setState({ isBusy: true, problem: "" });
    call.catch((error) => {
      setState({ isBusy: false, problem: problemOf(error) });
      checkLoginAfter(error);
    });
  }
  return { ...state, run };
}
