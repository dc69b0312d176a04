/** `muon api` */
import { apiCommand } from "../api/api_command.ts";

export default apiCommand();
