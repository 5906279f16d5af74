import { defineConfig } from "vitest/config";

// The settings of whoever runs the tests would change what they see, and could send their calls to a real server.
for (const name of Object.keys(process.env)) {
  if (name.startsWith("SWITCHYARD_") && name !== "SWITCHYARD_TEST_S3") Reflect.deleteProperty(process.env, name);
}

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
