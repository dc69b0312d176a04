/**
 * Tells a parent in another service that its child has ended. The notice only wakes the parent, which then reads the
 * result itself, so it needs no proof of who has sent it.
 *
 * @module
 */

import type { Caller } from "../../../runtime/base/model/context.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { CHILD_ENDED } from "../../../runtime/server/workflows.ts";
import { publicId } from "../store/run_id.ts";
import { NOTICE_TIMEOUT, type RunRecord, type StoredRunRecord, toDueTime } from "../store/run_record.ts";
import type { RunStore } from "../store/run_store.ts";
import type { ChildNotice, NoticeResponse } from "./messages.ts";
import { delayAfterOutageOf } from "./outage.ts";

/** Options of {@link ParentNotifier}. */
export interface NotifierOptions {
  /** The runs of the children's workflow. */
  readonly runs: RunStore;
  /** How long a run stays in the store after its end, in ms. */
  readonly retention: number;
  /** Calls the parents' services. */
  readonly caller: Caller;
  /** The clock. */
  readonly clock: Clock;
  /** The logger of the workflow. */
  readonly log: Logger;
}

/** Notifies the parents of one workflow's runs. */
export class ParentNotifier {
  readonly #options: NotifierOptions;
  readonly #pending = new Set<Promise<void>>();

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  /**
   * Notifies the parent of a run that this node has just ended, in the background. If that fails, the run stays due, and
   * the sweeper of any node calls {@link ParentNotifier.recordAfterNotice}.
   */
  notifySoon(run: Omit<StoredRunRecord, "revision">): void {
    const notice = this.#notifyFirstTime(run).finally(() => this.#pending.delete(notice));
    this.#pending.add(notice);
    this.#options.clock.track?.(notice);
  }

  /** Resolves when the notices in the background are over. */
  async idle(): Promise<void> {
    await Promise.all(this.#pending);
  }

  /** Notifies the parent again. Returns the child's next record, which is due for its deletion or for another try. */
  async recordAfterNotice(runRecord: RunRecord): Promise<RunRecord> {
    try {
      await this.#send(runRecord, runRecord.ended);
      return this.#notifiedRecordOf(runRecord);
    } catch {
      const now = this.#options.clock.wall();
      return { ...runRecord, due: toDueTime(now + delayAfterOutageOf(now - runRecord.ended!)) };
    }
  }

  /** Whether the parent may still need the result. That is assumed if its service does not respond. */
  async isResultAwaited(runRecord: RunRecord): Promise<boolean> {
    const ended = runRecord.isParentNotified ? undefined : runRecord.ended;
    return await this.#send(runRecord, ended).then(({ isAwaited }) => isAwaited, () => true);
  }

  async #notifyFirstTime({ id, runRecord }: Omit<StoredRunRecord, "revision">): Promise<void> {
    const { runs, log } = this.#options;
    try {
      await this.#send(runRecord, runRecord.ended);
      const storedRun = await runs.read(id);
      const { remoteParent, ended, deleting } = storedRun?.runRecord ?? {};
      if (remoteParent?.call === runRecord.remoteParent!.call && ended === runRecord.ended && !deleting) {
        await runs.replace(storedRun!, this.#notifiedRecordOf(storedRun!.runRecord));
      }
    } catch (error) {
      const fields = { run: publicId(id), parent: runRecord.remoteParent!.service, error };
      log.warn("cannot tell the parent of a run that the run has ended; it is tried again", fields);
    }
  }

  #notifiedRecordOf(runRecord: RunRecord): RunRecord {
    return {
      ...runRecord,
      isParentNotified: true,
      due: toDueTime(runRecord.ended! + this.#options.retention),
    };
  }

  async #send({ remoteParent }: RunRecord, ended: number | undefined): Promise<NoticeResponse> {
    const { service, workflow, id, call } = remoteParent!;
    const request = { workflow, action: CHILD_ENDED, ...{ id, call, ended } satisfies ChildNotice };
    const [response] = await Array.fromAsync(
      this.#options.caller.call<NoticeResponse>(service, "Debug.Workflows", request, {
        totalTimeout: NOTICE_TIMEOUT,
      }),
    );
    return response!;
  }
}
