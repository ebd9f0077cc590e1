/** The fields of a control request or of its reply. */
export type Fields = Record<string, any>;

/** One test server or test cluster. */
export declare class TestServer {
  /** The URL for NATS clients. */
  url: string;
  /** The URL of each server in a cluster. */
  urls: string[];
  /** Creates a test server with the fields of the operation `create`. `release` defaults to the newest nats-server. */
  static create(options?: Fields): Promise<TestServer>;
  /** Performs a control operation. */
  call(operation: string, fields?: Fields): Promise<Fields>;
  /** Moves the server's clock forward by a duration such as "1h", and lets the clients react at each step. */
  advance(duration: string): Promise<Fields>;
  /** Keeps the clock from skipping while `work` runs. */
  hold<T>(name: string, work: () => T | Promise<T>): Promise<T>;
  /** Returns `connection`, and closes it before the server is deleted. */
  closeLater<T extends { close(): unknown }>(connection: T): T;
  /** Returns the decisions and faults that most likely explain a failed test. */
  explainFailure(): Promise<string>;
  /** Freezes the clock and keeps `close` from deleting the server. Returns a line with the page's address. */
  keep(): Promise<string>;
  /** Closes the connections, and deletes the test server unless it is kept. */
  close(): Promise<void>;
}

/** Returns a test function that runs `body` with a new server, followed by the test framework's own arguments. */
export declare function withServer<Rest extends unknown[] = []>(
  body: (server: TestServer, ...rest: Rest) => unknown,
  options?: Fields,
): (...rest: Rest) => Promise<void>;
