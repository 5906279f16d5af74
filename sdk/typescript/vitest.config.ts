import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/*.test.ts"],
    // The limits only end tests that hang, so they leave room for a busy machine.
    testTimeout: 60_000,
    hookTimeout: 60_000,
    expect: { requireAssertions: true, poll: { timeout: 30_000, interval: 20 } },
    maxWorkers: 2,
    // Node.js loads the built package itself, as it does for users.
    server: { deps: { external: [/\/dist\/(esm|cjs)\//] } },
  },
});
