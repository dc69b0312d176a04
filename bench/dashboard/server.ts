/** Runs `muon web`. */
import { startMuon } from "../../tests/support/command.ts";
import { serve, settings } from "../load.ts";

const web = startMuon("web --web_address :0", { code: { registryAddress: settings().directory } });
serve(await web.printed(/http:\/\/(\S+)/));
