// How to start each server on a port, with its data in a directory, and how to learn its version.
import { execFileSync } from "node:child_process";
import { chownSync, globSync } from "node:fs";

const output = (program, ...args) => execFileSync(program, args, { encoding: "utf8" }).trim();

/** Debian keeps PostgreSQL's programs out of the path. */
const postgresProgram = (name) => globSync(`/usr/lib/postgresql/*/bin/${name}`).sort().at(-1) ?? name;

export const switchyard = {
  name: "switchyard",
  version: (program) => output(program, "version").split("\n")[0],
  prepare: ({ directory, port, program }) => ({
    command: [program, "dev", "--data", directory, "--listen", `127.0.0.1:${port}`],
    ready: [program, "queue", "list", "--address", `127.0.0.1:${port}`, "--timeout", "1s"],
  }),
};

export const redis = {
  name: "redis-server",
  version: () => output("redis-server", "--version").split(" ")[2],
  prepare: ({ directory, port, synced }) => ({
    command: [
      ...["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", directory],
      ...(synced ? ["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"] : []),
    ],
    ready: ["redis-cli", "-p", port, "ping"],
  }),
};

export const postgres = {
  name: "postgresql",
  version: () => output(postgresProgram("postgres"), "--version").split(" ")[2],
  prepare({ directory, port, synced }) {
    // PostgreSQL refuses to run as root.
    const id = (flag) => Number(output("id", flag, "postgres"));
    const user = process.getuid() === 0 ? { uid: id("-u"), gid: id("-g") } : {};
    if (user.uid) chownSync(directory, user.uid, user.gid);
    const options = { ...user, cwd: directory };
    const init = ["-D", directory, "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"];
    execFileSync(postgresProgram("initdb"), init, options);
    const settings = ["unix_socket_directories=", "shared_buffers=512MB", "max_wal_size=8GB", "max_connections=200"];
    settings.push(`synchronous_commit=${synced ? "on" : "off"}`);
    return {
      command: [
        ...[postgresProgram("postgres"), "-D", directory, "-h", "127.0.0.1", "-p", port],
        ...settings.flatMap((setting) => ["-c", setting]),
      ],
      // With SIGKILL, it would leave its shared memory behind.
      options: { ...options, killSignal: "SIGQUIT" },
      ready: [postgresProgram("pg_isready"), "-h", "127.0.0.1", "-p", port],
    };
  },
};
