/**
 * Lets the notices for one parent share a commit. Each commit rewrites the parent's record, so one commit for each of
 * a thousand children would take longer than they wait for the response, and would refuse the commits of the parent itself.
 *
 * @module
 */

import type { ChildNotification } from "../store/run_record.ts";
import type { NoticeResponse } from "./messages.ts";

/** Stores a batch. It calls `takeNotices` as late as it can, because later notices begin the next batch. */
type StoreBatch = (takeNotices: () => readonly ChildNotification[]) => Promise<NoticeResponse>;

/** The notices that wait for the same commit. */
interface Batch {
  readonly notices: ChildNotification[];
  response?: Promise<NoticeResponse>;
}

/** Collects the notices that this node gets for the runs of one workflow. */
export class NoticeBatches {
  readonly #openBatches = new Map<string, Batch>();

  /** Adds a notice to the open batch of a parent, or begins a batch with `store`. Resolves when the batch is stored. */
  add(id: string, notice: ChildNotification, store: StoreBatch): Promise<NoticeResponse> {
    const batch = this.#openBatches.get(id) ?? { notices: [] };
    this.#openBatches.set(id, batch);
    batch.notices.push(notice);
    const close = (): readonly ChildNotification[] => {
      if (this.#openBatches.get(id) === batch) this.#openBatches.delete(id);
      return batch.notices;
    };
    return batch.response ??= store(close).finally(close);
  }
}
