import { type Context, Method, type MuonError, Service } from "@muon/muon";
import { accountOf, allow, type Flow, Workflow, workflows } from "@muon/muon/os";
import { isToolUIPart, type UIMessage } from "ai";
import * as z from "zod";
import { generate } from "./generate.ts";
import { Post, Room } from "./inputs.ts";
import { messageIds, messages, post } from "./messages.ts";
import { withOutcome } from "./tools.ts";

const Id = z.object({ id: z.string().max(100) });
const Decision = Id.extend({ approval: z.string().max(100), approved: z.boolean() });
const signals = { decision: Decision.extend({ user: z.string() }) };
const runOf = (ctx: Context, id: string) => workflows<Answers>(ctx, "answers").answer(id);
const requestsOf = ({ parts }: UIMessage) =>
  parts.filter(isToolUIPart).filter((part) => part.state === "approval-requested");

/** An answer may have ended while a user's call was on its way. */
function ignoreIfEnded(error: MuonError) {
  if (error.status !== "failed_precondition") throw error;
}

/** Ends a stopped answer. If the step's node has crashed, nothing else ends its state "writing". */
async function markStopped(ctx: Context, key: string) {
  const stopped = { state: "incomplete", reason: "It was stopped" } as const;
  const message = await ctx.use(messages).update(key, (row) => row && { ...row, ...stopped });
  if (message === undefined) return;
  const parts = await Promise.all(message.content.parts.map((part) => withOutcome(ctx, part)));
  await ctx.use(messages).set(key, { ...message, content: { ...message.content, parts } });
}

@Service("answers", {
  uses: [messages, messageIds],
  interceptors: [allow("*")],
  forward: ["authorization"], // The guard also covers the workflow.
  passOn: ["not_found"],
})
export class Answers {
  @Method({ input: Post, output: z.string(), http: "POST /rooms/:room/questions" })
  async ask(question: z.infer<typeof Post>, ctx: Context): Promise<string> {
    const id = await post(ctx, question);
    await runOf(ctx, `${id}-answer`).start({ room: question.room }).catch(ignoreIfEnded);
    return id;
  }

  @Method({ input: Id, http: "POST /answers/:id/stop" })
  async stop({ id }: z.infer<typeof Id>, ctx: Context): Promise<void> {
    await runOf(ctx, id).cancel().catch(ignoreIfEnded);
  }

  @Method({ input: Decision, http: "POST /answers/:id/decisions" })
  async decide(decision: z.infer<typeof Decision>, ctx: Context): Promise<void> {
    const user = accountOf(ctx)!.id;
    await runOf(ctx, decision.id).send("decision", { ...decision, user }).catch(ignoreIfEnded);
  }

  @Workflow({ input: Room, signals })
  async answer({ room }: z.infer<typeof Room>, flow: Flow<typeof signals>) {
    const undo = (ctx: Context) => markStopped(ctx, `${room}/${flow.id}`);
    const options = { undo, retry: { attempts: 5 } };
    let content: UIMessage = { id: flow.id, role: "assistant", parts: [] };
    for (let turn = 0;;) {
      const write = (ctx: Context) => generate(ctx, room, content);
      content = await flow.step(`model ${turn++}`, write, options) as UIMessage;
      if (requestsOf(content).length === 0) return;
      while (requestsOf(content).length > 0) {
        const { approval: id, approved, user } = (await flow.wait(`decision ${turn++}`, "decision")).data;
        const reason = `${approved ? "Approved" : "Denied"} by ${user}`;
        const part = requestsOf(content).find(({ approval }) => approval.id === id);
        if (part) Object.assign(part, { state: "approval-responded", approval: { id, approved, reason } });
      }
    }
  }
}
