import { useEffect, useState } from "react";
import { answers, rooms } from "./clients.ts";
import { Text } from "./inputs.ts";
import { problemOf } from "./use_action.ts";
import { checkLoginAfter } from "./use_user.ts";

/** A message that the room does not show yet. However often its `id` is sent, the server stores it once. */
interface Draft {
  id: string;
  text: string;
  problem?: string;
  /** The id of the message, once the server has stored it. */
  storedAs?: string;
}

const newDraft = (text = ""): Draft => ({ id: crypto.randomUUID(), text });

/** Matches `@assistant` as a word of its own, and not within an address. */
const MENTION = /(?<![\p{L}\p{N}_/])@assistant(?![.-]?[\p{L}\p{N}_])/iu;

function send(room: string, author: string, { id, text }: Draft) {
  const method = MENTION.test(text) ? answers.ask : rooms.say;
  return method({ room, author, draft: id, text }, { timeout: 10_000 });
}

/** Keeps the draft in the field, and those that wait to be sent. They outlast a reload and a new login. */
export function useDrafts(user: string, room: string, shownIds: string[]) {
  const key = `drafts/${room}/${user}`;
  const [drafts, setDrafts] = useState<{ typed: Draft; unsent: Draft[] }>(() =>
    JSON.parse(sessionStorage.getItem(key) ?? "null") ?? { typed: newDraft(), unsent: [] }
  );
  useEffect(() => sessionStorage.setItem(key, JSON.stringify(drafts)), [key, drafts]);

  const replace = (draft: Draft, ...others: Draft[]) =>
    setDrafts((old) => ({ ...old, unsent: old.unsent.flatMap((one) => one === draft ? others : one) }));

  // Send one draft at a time, so that the messages keep their order.
  const next = drafts.unsent.find(({ problem, storedAs }) => problem === undefined && storedAs === undefined);
  useEffect(() => {
    if (next === undefined) return;
    send(room, user, next).then((storedAs) => replace(next, { ...next, storedAs }), (error) => {
      // Keep the draft in the list with its id, because the server may have stored it.
      replace(next, { ...next, problem: problemOf(error) });
      checkLoginAfter(error);
    });
  }, [room, user, next]);

  // Keep a stored draft until the room shows it, because the room's socket may be dead.
  const isShown = ({ storedAs }: Draft) => storedAs !== undefined && shownIds.includes(storedAs);
  if (drafts.unsent.some(isShown)) {
    setDrafts({
      ...drafts,
      unsent: drafts.unsent.filter((one) => !isShown(one)),
    });
  }

  return {
    ...drafts,
    type: (text: string) => setDrafts(({ unsent }) => ({ typed: newDraft(text), unsent })),
    submit: () =>
      setDrafts(({ typed, unsent }) => {
        if (typed.text.trim() === "") return { typed, unsent };
        const problem = Text.safeParse(typed.text).error?.issues[0].message;
        const draft = { ...typed, problem };
        return problem ? { typed: draft, unsent } : { typed: newDraft(), unsent: [...unsent, draft] };
      }),
    retry: (draft: Draft) => replace(draft, { ...draft, problem: undefined }),
    discard: (draft: Draft) => replace(draft),
  };
}
