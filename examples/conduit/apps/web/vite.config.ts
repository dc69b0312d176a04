import process from "node:process";
import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

// With a plain string as the target, Vite would change the header Host, and muon would refuse the page.
const gateway = { target: process.env.CONDUIT_URL ?? "http://127.0.0.1:8080" };

export default defineConfig({
  plugins: [react()],
  // The typed client calls /SERVICE/METHOD.
  server: { host: "127.0.0.1", proxy: { "^/(api|\\.well-known/muon)/": gateway } },
  build: { outDir: "../gateway/public", emptyOutDir: true },
});
