/**
 * A small service in this process, for tests of the sidecar and the bot.
 *
 * @module
 */

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import {
  type Context,
  createService,
  type Mesh,
  type MeshOptions,
  Method,
  MuonError,
  Service,
  Subscribe,
} from "../../mod.ts";

/** The service `acme.notes`. It keeps what happens to it. */
@Service("acme.notes", { version: "1.0.0" })
export class Notes {
  readonly removed: number[] = [];
  readonly events: { readonly event: unknown; readonly metadata: Readonly<Record<string, string>> }[] = [];
  followers = 0;

  @Method({ input: z.object({ id: z.int() }), output: z.object({ text: z.string() }), readOnly: true })
  get({ id }: { id: number }) {
    if (id === 0) throw new MuonError("not_found", "there is no note 0");
    return { text: `note ${id}` };
  }

  @Method({ input: z.object({ id: z.int() }) })
  remove({ id }: { id: number }) {
    this.removed.push(id);
  }

  @Method({ output: z.record(z.string(), z.string()), readOnly: true })
  metadata(_: void, ctx: Context) {
    return Object.fromEntries([...ctx.metadata].filter(([key]) => key !== "traceparent"));
  }

  @Method({ output: z.string(), readOnly: true })
  async *follow(_: void, { signal }: Context) {
    const canceled = new Promise((resolve) =>
      signal.addEventListener("abort", () => resolve(this.followers--))
    );
    this.followers++;
    yield "first";
    await canceled;
  }

  @Subscribe("review.scored", { everyNode: true })
  onScored(event: unknown, ctx: Context) {
    this.events.push({ event, metadata: Object.fromEntries(ctx.metadata) });
  }
}

/** The running service. Disposing it stops it, and removes its folder. */
export interface NotesWorld extends AsyncDisposable {
  /** A temporary folder. */
  readonly folder: string;
  /** Its registry and broker. */
  readonly code: MeshOptions;
  /** Calls and publishes. */
  readonly mesh: Mesh;
  /** Its state. */
  readonly notes: Notes;
}

/** Starts the service, with its own registry and broker. */
export async function startNotes(): Promise<NotesWorld> {
  const folder = await mkdtemp(join(tmpdir(), "muon-notes-"));
  const code: MeshOptions = {
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
    logLevel: "error",
    policy: { timeout: 30_000 },
  };
  const notes = new Notes();
  const service = createService({ ...code, id: "11111111" }).handle(notes);
  await service.start();
  return {
    folder,
    code,
    notes,
    mesh: service,
    async [Symbol.asyncDispose]() {
      await service.stop();
      await rm(folder, { recursive: true, force: true });
    },
  };
}
