/**
 * Calls the endpoints of a parent's children in other services.
 *
 * @module
 */

import type { CallOptions } from "../../../runtime/base/model/call.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { START_CAUSE_HEADER, withAccount } from "../client.ts";
import { operationMemberName } from "../endpoints.ts";
import { decode } from "../replay/journal_entries.ts";
import type { ChildCall } from "../replay/tasks.ts";
import { StepContext, type StepScope } from "../run/step_context.ts";
import { isAccountScopedId } from "../store/run_id.ts";
import type { RunRecord } from "../store/run_record.ts";
import { type ChildReport, PARENT_HEADER, type ParentOperation, type ParentRequest } from "./messages.ts";

/** The parent that calls its children. */
export interface CallingParent extends StepScope {
  /** The parent's run record. */
  readonly runRecord: RunRecord;
  /** Whether the parent has failed or is canceled. */
  readonly isUndoing: boolean;
  /** Aborted when this node no longer works on the parent. */
  readonly signal: AbortSignal;
}

type Endpoints = Record<string, (request: ParentRequest, options?: CallOptions) => Promise<ChildReport>>;

/**
 * Sends an operation to the child of a call. It has the context of a step, so it carries the same trace, metadata and
 * service token.
 */
export async function callChild(
  parent: CallingParent,
  call: ChildCall,
  operation: ParentOperation,
): Promise<ChildReport> {
  const { service, workflow: recordedMethod } = call.request!;
  // The journal says where the child runs. The code may have changed since, and call another workflow for new runs.
  const target = call.remote?.service === service ? call.remote : undefined;
  const ctx = new StepContext(parent, call, {
    peer: { address: "workflow" },
    deadline: undefined,
    signal: parent.signal,
  });
  const send = (method: string): Promise<ChildReport> => {
    const definition = method === target?.method ? target.definition : undefined;
    const endpoints = ctx.client(definition ?? service!, target?.options) as unknown as Endpoints;
    return endpoints[operationMemberName(method, operation)]!(
      requestOf(parent, call, operation),
      optionsOf(call, operation),
    );
  };
  try {
    return await send(recordedMethod);
  } catch (error) {
    // Follow a method that was renamed. That is safe, because only this call's own child responds to its tag.
    const mayBeRenamed = MuonError.from(error).status === "unimplemented" && target !== undefined &&
      target.method !== recordedMethod;
    if (!mayBeRenamed) throw error;
    return await send(target.method);
  }
}

function requestOf(
  { dependencies: { workflow }, id, runRecord: { account }, isUndoing }: CallingParent,
  call: ChildCall,
  operation: ParentOperation,
): ParentRequest {
  const parent = {
    service: workflow.service,
    workflow: workflow.member,
    id,
    ...isAccountScopedId(id) && { account },
    call: call.tag,
    attempt: call.attempt,
  };
  if (operation !== "start") return { id: call.request!.id, parent };
  return {
    id: call.request!.id,
    input: decode(call.input),
    parent: { ...parent, ...isUndoing && { isSettling: true } },
  };
}

function optionsOf({ tag, request }: ChildCall, operation: ParentOperation): CallOptions | undefined {
  return withAccount(request!.account, {
    // The tag is the cause of the start, so a child that is started again gets the same keys.
    metadata: { [PARENT_HEADER]: "true", [START_CAUSE_HEADER]: tag },
    // Do not let the client repeat a start, because a refusal must prove that no child was started.
    ...operation === "start" && { retries: 0 },
  });
}
