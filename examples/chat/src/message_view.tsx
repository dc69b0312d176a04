import { type DynamicToolUIPart, getToolName, isToolUIPart, type ToolUIPart } from "ai";
import { useState } from "react";
import { Button } from "./button.tsx";
import { answers } from "./clients.ts";
import type { Message } from "./messages.ts";
import { useAction } from "./use_action.ts";

export function MessageView({ author, content: { id, role, parts }, state, reason }: Message) {
  return (
    <article className={`${role} ${state}`}>
      <header>
        <b>{author}</b>
        {state === "incomplete" && <i>did not finish</i>}
      </header>
      {parts.map((part, at) =>
        part.type === "text"
          ? <p key={at} className="text">{part.text}</p>
          : isToolUIPart(part) && <ToolCall key={at} id={id} part={part} state={state} />
      )}
      {reason && <p className="reason">{reason}</p>}
      {state === "writing" && <Stop id={id} />}
    </article>
  );
}

function Stop({ id }: { id: string }) {
  const { run, isBusy, problem } = useAction();
  return (
    <p className="stop">
      <span role="alert">{problem}</span>{" "}
      <Button disabled={isBusy} onClick={() => run(answers.stop({ id }))}>Stop</Button>
    </p>
  );
}

type ToolPart = ToolUIPart | DynamicToolUIPart;

/** Says whether a tool has run. While its call waits for a decision, there is nothing to say. */
function outcomeOf(part: ToolPart, state: Message["state"]) {
  if (part.state === "output-error") return "The tool has failed";
  if (part.state === "output-available") {
    return part.output === "stopped" ? "The tool has not run" : "The tool has run";
  }
  if (part.approval?.approved) return state === "writing" ? "The tool is running…" : "The tool may have run";
  if (part.approval?.approved === false || state === "incomplete") return "The tool has not run";
}

function ToolCall({ id, part, state }: { id: string; part: ToolPart; state: Message["state"] }) {
  const { run, isBusy, problem } = useAction();
  const [choice, setChoice] = useState<boolean>();
  const { approval } = part;
  function decide(approved: boolean) {
    setChoice(approved);
    run(answers.decide({ id, approval: approval!.id, approved }));
  }
  const outcome = outcomeOf(part, state);
  const isOverruled = choice !== undefined && approval?.approved === !choice;
  return (
    <div>
      <code>{getToolName(part)} {JSON.stringify(part.input)}</code>
      {state === "complete" && part.state === "approval-requested" && (
        <p>
          <Button disabled={isBusy} onClick={() => decide(true)}>Approve</Button>{" "}
          <Button disabled={isBusy} onClick={() => decide(false)}>Deny</Button>{" "}
          <span role="alert">{problem}</span>
        </p>
      )}
      {approval?.reason && <p className="decision">{approval.reason}</p>}
      {outcome && <p className="outcome">{outcome}</p>}
      {isOverruled && <p role="alert">Your decision came too late</p>}
    </div>
  );
}
