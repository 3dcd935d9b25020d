// A real PostgreSQL for one step.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { promisify } from "node:util";
import { a, until } from "./browser.js";

/** A port that is reserved for the first node, which does not use it. */
export const PORT = a.port + 8;

/** Runs `use` with a function that sends a statement to a new server. The server refuses to run as root. */
export async function withPostgres(use) {
  const bin = `/usr/lib/postgresql/${readdirSync("/usr/lib/postgresql").at(-1)}/bin`;
  const user = [...(process.getuid() === 0 ? ["--reuid=postgres", "--regid=postgres", "--init-groups"] : []), "--pdeathsig=QUIT"];
  const run = async (...words) => (await promisify(execFile)("setpriv", [...user, ...words], { cwd: "/" })).stdout.trim();
  const dir = await run("mktemp", "-d");
  await run(`${bin}/initdb`, "-D", dir, ..."-U postgres -E UTF8 --locale=C --no-sync --auth-host=scram-sha-256".split(" "));
  const server = spawn("setpriv", [...user, `${bin}/postgres`, "-D", dir, "-k", dir, "-h", "127.0.0.1", "-p", PORT, "-F"], { cwd: "/", stdio: "ignore" });
  const ended = once(server, "exit");
  const sql = (statement) => run(`${bin}/psql`, "-XAtq", "-U", "postgres", "-h", dir, "-p", PORT, "-c", statement);
  try {
    await until(() => sql("SELECT 1").catch(() => false));
    await use(sql);
  } finally {
    server.kill("SIGQUIT");
    await ended;
    rmSync(dir, { recursive: true });
  }
}
