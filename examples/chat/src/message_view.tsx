import { type DynamicToolUIPart, getToolName, isToolUIPart, type ToolUIPart } from "ai";
import { useState } from "react";
import { Button } from "./button.tsx";
import { answers } from "./clients.ts";
import type { Message } from "./messages.ts";
import { useAction } from "./use_action.ts";

export function MessageView({ author, content: { id, role, parts }, state }: Message) {
  return (
    <article className={`${role} ${state}`}>
      <header>
        <b>{author}</b>
        {state === "incomplete" && <i>did not finish</i>}
      </header>
      {parts.map((part, at) =>
        part.type === "text"
          ? <p key={at} className="text">{part.text}</p>
          : isToolUIPart(part) && <ToolCall key={at} id={id} part={part} canDecide={state === "complete"} />
      )}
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

function ToolCall(
  { id, part, canDecide }: { id: string; part: ToolUIPart | DynamicToolUIPart; canDecide: boolean },
) {
  const { run, isBusy, problem } = useAction();
  const [choice, setChoice] = useState<boolean>();
  const { approval } = part;
  function decide(approved: boolean) {
    setChoice(approved);
    run(answers.decide({ id, approval: approval!.id, approved }));
  }
  const isOverruled = choice !== undefined && approval?.approved === !choice;
  return (
    <div>
      <code>{getToolName(part)} {JSON.stringify(part.input)}</code>
      {canDecide && part.state === "approval-requested" && (
        <p>
          <Button disabled={isBusy} onClick={() => decide(true)}>Approve</Button>{" "}
          <Button disabled={isBusy} onClick={() => decide(false)}>Deny</Button>{" "}
          <span role="alert">{problem}</span>
        </p>
      )}
      {approval?.reason && <p className="decision">{approval.reason}</p>}
      {isOverruled && <p role="alert">Your decision came too late</p>}
    </div>
  );
}
