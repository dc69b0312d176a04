import { options } from "@conduit/shared";
import { createService } from "@muon/muon";
import { Comments } from "./service.ts";

await createService(options).handle(Comments).run();
