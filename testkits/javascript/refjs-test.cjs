// Gives each test its own JetStream test server, in any test framework. It needs only Node.js.
//
//   test("an order is billed", withServer(async (server) => {
//     const nc = server.closeLater(await connect({ servers: server.url }));
//   }));
//
// If REFJS_URL has the HTTP URL of a running `refjs serve --testing`, the module uses that process.
// Otherwise it starts `refjs` from PATH, which then ends with the tests.
// With REFJS_KEEP=1, a failed test keeps its server and prints the address of its web page.
// REFJS_TIMEOUT is the longest wait in seconds, for the start (default: 60) and for each operation (default: 300).

const childProcess = require("node:child_process");
const { createInterface } = require("node:readline");

const keeps = process.env.REFJS_KEEP === "1";
const chooseTimeout = (seconds) => Math.ceil(1000 * (Number(process.env.REFJS_TIMEOUT) || seconds));
// Jest gives each test file its own modules and globals. Only Node's built-in modules are shared by the whole process.
const SHARED_HUB = Symbol.for("refjs-test.hub");
let hub;

function startHub() {
  const flags = ["serve", "--testing", "--testing_child", "-a", "127.0.0.1", "-p", "-1"];
  const child = childProcess.spawn("refjs", flags, { stdio: ["pipe", "ignore", "pipe"] });
  return new Promise((resolve, reject) => {
    let last = "";
    const timer = setTimeout(() => {
      reject(new Error(`refjs did not start in time: ${last}`));
      child.kill("SIGKILL");
    }, chooseTimeout(60)).unref();
    child.on("error", (cause) => reject(new Error("install refjs, or set REFJS_URL", { cause })));
    child.on("close", () => reject(new Error(`refjs did not start: ${last}`)));
    createInterface(child.stderr).on("line", (line) => {
      const found = /Control API .* (http:\/\/[^/]+)/.exec((last = line));
      if (!found) return;
      clearTimeout(timer);
      for (const handle of [child, child.stdin, child.stderr]) handle.unref();
      resolve(found[1]);
    });
  });
}

/** One test server or test cluster. `url` is for NATS clients, and `urls` has the URL of each server. */
class TestServer {
  #id;
  #isKept = false;
  #connections = [];

  /** Creates a test server with the fields of the operation `create`. */
  static async create(options = {}) {
    const server = new TestServer();
    const status = await server.call("create", { idle_timeout: keeps ? "30m" : "5m", ...options });
    // A server in a container does not know the host name under which it is reached.
    const { hostname } = new URL(await hub);
    server.#id = status.server;
    server.urls = status.urls.map((url) => `nats://${hostname}:${new URL(url).port}`);
    server.url = server.urls[0];
    return server;
  }

  /** Performs a control operation. It uses HTTP, which keeps working while a fault stops the NATS connections. */
  async call(operation, fields = {}) {
    hub ??= process.env.REFJS_URL || (childProcess[SHARED_HUB] ??= startHub());
    const response = await fetch(new URL(`/refjs/api/${operation}`, await hub), {
      method: "POST",
      headers: { "Content-Type": "application/json", Authorization: `Bearer ${process.env.REFJS_TESTING_TOKEN ?? ""}` },
      body: JSON.stringify({ server: this.#id, ...fields }),
      signal: AbortSignal.timeout(chooseTimeout(300)),
    });
    const reply = await response.json();
    if (reply.error) throw new Error(`refjs ${operation}: ${reply.error.description}`);
    return reply;
  }

  /** Moves the server's clock forward by a duration such as "1h", and lets the clients react at each step. */
  advance(duration) {
    return this.call("advance", { duration });
  }

  /** Keeps the clock from skipping while the function `work` runs. */
  async hold(name, work) {
    const { id } = await this.call("hold", { name });
    try {
      return await work();
    } finally {
      await this.call("release", { id }).catch(() => {}); // A handler may still run after its test has ended.
    }
  }

  /** Returns `connection`, and closes it before the server is deleted. */
  closeLater(connection) {
    this.#connections.push(connection);
    return connection;
  }

  /** Returns the decisions and faults that most likely explain a failed test. */
  async explainFailure() {
    const replies = [await this.call("problems"), await this.call("faults")];
    return ["refjs explains:", ...replies.flatMap((reply) => reply.text)].join("\n");
  }

  /** Freezes the clock and keeps `close` from deleting the server. Returns a line with the page's address. */
  async keep() {
    await this.call("freeze");
    this.#isKept = true;
    return `refjs kept the server: ${new URL(`/refjs/#server=${this.#id}`, await hub)}`;
  }

  /** Closes the connections, and deletes the test server unless it is kept. */
  async close() {
    await Promise.allSettled(this.#connections.map((connection) => connection.close()));
    if (this.#isKept) return;
    const reply = await this.call("delete").catch(() => {}); // A test may delete its own server.
    if (reply?.notes?.length) console.warn(reply.notes.join("\n"));
  }
}

/** Returns a test function that runs `body` with a new server. If it fails, the server's explanation is printed. */
function withServer(body, options = {}) {
  // A named parameter would make Jest wait for a callback, and Vitest look for fixtures in it.
  return async function () {
    const server = await TestServer.create(options);
    try {
      await body(server, ...arguments);
    } catch (error) {
      console.error(await server.explainFailure().catch(String));
      if (keeps) console.error(await server.keep().catch(String));
      throw error;
    } finally {
      await server.close();
    }
  };
}

module.exports = { TestServer, withServer };
