import { Button } from "./button.tsx";
import { useDrafts } from "./use_drafts.ts";

/** The field for a new message, below the messages that the room does not show yet. */
export function Composer(
  { user, room, shownIds, onSend }: { user: string; room: string; shownIds: string[]; onSend: () => void },
) {
  const { typed, unsent, type, submit, retry, discard } = useDrafts(user, room, shownIds);
  return (
    <footer>
      <ul>
        {unsent.map((draft) => (
          <li key={draft.id}>
            <p className="text">{draft.text}</p>
            {draft.problem === undefined ? <i>{draft.storedAs ? "Sent" : "Sending…"}</i> : (
              <>
                <span role="alert">{draft.problem}</span>{" "}
                <Button onClick={() => retry(draft)}>Send again</Button>{" "}
                <Button onClick={() => discard(draft)}>Discard</Button>
              </>
            )}
          </li>
        ))}
      </ul>
      <p role="alert">{typed.problem}</p>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          submit();
          onSend();
        }}
      >
        <input
          name="text"
          aria-label="Message"
          placeholder="Write to all, or @assistant"
          autoComplete="off"
          autoFocus
          value={typed.text}
          onChange={(event) => type(event.target.value)}
        />
        <button type="submit">Send</button>
      </form>
    </footer>
  );
}
