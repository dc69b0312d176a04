/** A step that reports its progress, and a caller that watches the run. */
import { createService, Service } from "@muon/muon";
import { type Flow, reportProgress, Workflow, workflows } from "@muon/muon/os";
import { inMemory } from "@muon/muon/testing";
import * as z from "zod";

@Service("media")
class Media {
  @Workflow({ input: z.int(), output: z.string() })
  async transcode(parts: number, flow: Flow) {
    await flow.step("encode", (ctx) => {
      for (let done = 1; done <= parts; done++) reportProgress(ctx, { done });
    });
    return "video.mp4";
  }
}

await using service = createService({ ...inMemory(), logLevel: "warn" });
await service.handle(Media).start();

const run = workflows<Media>(service, "media").transcode("v1");
await run.start(1_000);
for await (const { state, ended, progress, output } of run.watch<{ done: number }>()) {
  if (ended) console.log(state, progress?.done, output);
}
