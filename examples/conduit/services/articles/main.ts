import { options } from "@conduit/shared";
import { createService } from "@muon/muon";
import { Articles } from "./service.ts";

await createService(options).handle(Articles).run();
